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
    if (!text.empty()) print_rest(from, text);
}

void log_printer::preview(std::uint32_t peer, bool is_error, const std::string& start, bool is_alone) {
    const source from{peer, is_error};
    if (m_json || start.empty()) return;
    const bool is_known = !m_previews.try_emplace(from).second;
    if (!is_redrawn(start) && !(is_alone && is_known)) return;
    if (is_alone) lines_of(from).show_unfinished_lines();
    print_rest(from, start);
    m_previews[from] = start;
}

line_prefixer& log_printer::lines_of(const source& from) {
    const std::string prefix = from.first == 0 && !m_numbers_all ? "" : "[" + std::to_string(from.first) + "] ";
    return m_lines.try_emplace(from, prefix, from.second ? m_err : m_out, line_prefixer::max_own_line_bytes).first->second;
}

void log_printer::print_rest(const source& from, std::string_view text) {
    line_prefixer& lines = lines_of(from);
    if (const auto shown = m_previews.extract(from); shown && !shown.mapped().empty())
        text.starts_with(shown.mapped()) ? text.remove_prefix(shown.mapped().size()) : lines.finish();
    lines.feed(text);
    (from.second ? m_err : m_out).flush(-1);
}

void log_printer::print_timed(std::uint32_t peer, bool is_error, const std::string& line, const std::string& time) {
    if (!m_json) return print(peer, is_error, time + " " + line + "\n");
    print_json({{"peer", peer}, {"stream", is_error ? "error" : "output"}, {"line", line}, {"time", time}}, -1);
    std::fflush(stdout);
}

void log_printer::print_bytes(std::string_view bytes) {
    m_out.continue_line(bytes);
    m_out.flush(-1);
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
