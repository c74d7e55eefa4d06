#include <peerd/common/log_printer.hpp>

#include <peerd/common/text.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>

namespace peerd {

void log_printer::print(std::uint32_t peer, bool is_error, const std::string& text) {
    const source from{peer, is_error};
    if (m_json) {
        std::string& part = m_parts[from];
        part += text;
        for (std::size_t end; (end = part.find('\n')) != std::string::npos; part.erase(0, end + 1)) print_object(from, part.substr(0, end));
        std::fflush(stdout);
        return;
    }
    sink& to = is_error ? m_err : m_out;
    const std::string prefix = peer == 0 ? "" : "[" + std::to_string(peer) + "] ";
    m_lines.try_emplace(from, prefix, to, line_prefixer::max_own_line_bytes).first->second.feed(text);
    to.flush(-1);
}

void log_printer::print_timed(std::uint32_t peer, bool is_error, const std::string& line, const std::string& time) {
    if (!m_json) return print(peer, is_error, time + " " + line + "\n");
    print_json({{"peer", peer}, {"stream", is_error ? "error" : "output"}, {"line", line}, {"time", time}}, -1);
    std::fflush(stdout);
}

void log_printer::finish() {
    for (const auto& [from, part] : m_parts) {
        if (!part.empty()) print_object(from, part);
    }
    for (auto& [from, lines] : m_lines) lines.finish();
    m_out.flush(-1);
    m_err.flush(-1);
}

void log_printer::print_object(const source& from, const std::string& line) {
    print_json({{"peer", from.first}, {"stream", from.second ? "error" : "output"}, {"line", line}}, -1);
}

}  // namespace peerd
