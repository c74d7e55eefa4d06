#include <peerd/relay/access_log.hpp>

#include <peerd/relay/http_head.hpp>

#include <covey/util/hex.hpp>

#include <utility>

namespace peerd::relaying {

namespace {

constexpr std::size_t max_unwritten_bytes = std::size_t{8} << 20;
constexpr std::size_t max_logged_text = 1024;

/// Uses a URL's escapes, which need none in JSON.
std::string logged_text(std::string_view text) {
    std::string out;
    for (const char c : text.substr(0, max_logged_text)) {
        const bool is_plain = c >= ' ' && c <= '~' && c != '"' && c != '\\';
        is_plain ? out += c : out += '%' + covey::util::to_hex(static_cast<unsigned char>(c), 2);
    }
    return out;
}

std::string start_of_line() {
    const auto now = std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch());
    return concat({R"({"time_ms":)", now.count(), ","});
}

}  // namespace

std::string describe_request(std::string_view head, std::string_view client) {
    std::string_view target = target_of(head);
    return concat({R"("client":")", client, R"(","method":")", logged_text(head.substr(0, head.find(' '))), R"(","host":")",
                   logged_text(header_value(head, "host", ",")), R"(","path":")", logged_text(take_until(target, '?')), R"(")"});
}

void access_log::add(const access_entry& entry) {
    if (m_lines.size() >= max_unwritten_bytes) {
        ++m_dropped;
        return;
    }
    const auto duration = std::chrono::duration_cast<std::chrono::milliseconds>(entry.duration);
    m_lines += concat({start_of_line(), entry.request, R"(,"status":)", entry.status, R"(,"bytes":)", entry.bytes, R"(,"duration_ms":)",
                       duration.count(), R"(,"replica":")", logged_text(entry.replica), "\"}\n"});
}

std::string access_log::take() {
    if (m_dropped != 0) m_lines += concat({start_of_line(), R"("dropped":)", std::exchange(m_dropped, 0), "}\n"});
    return std::exchange(m_lines, {});
}

}  // namespace peerd::relaying
