#include <peerd/launch/output.hpp>

#include <algorithm>
#include <cerrno>

#include <limits.h>
#include <poll.h>
#include <unistd.h>

namespace peerd {

void sink::write_some() noexcept {
    // poll() promises room for PIPE_BUF bytes; the descriptor itself stays blocking, for it is shared with others.
    std::size_t piece = std::min<std::size_t>(m_waiting.size(), PIPE_BUF);
    const std::size_t last_end = m_waiting.rfind('\n', piece - 1);
    if (last_end != std::string::npos) piece = last_end + 1;
    const ssize_t n = write(m_fd, m_waiting.data(), piece);
    if (n >= 0) {
        m_waiting.erase(0, static_cast<std::size_t>(n));
    } else if (errno != EINTR && errno != EAGAIN) {
        m_broken = true;
        m_has_lost_reader = errno == EPIPE;
        m_waiting.clear();
    }
}

void sink::flush(int limit_ms) noexcept {
    while (!empty()) {
        pollfd room{m_fd, POLLOUT, 0};
        if (poll(&room, 1, limit_ms) <= 0) return;
        write_some();
    }
}

std::size_t character_start(std::string_view text, std::size_t at) noexcept {
    for (std::size_t back = 0; back < 4 && back <= at; ++back) {
        if ((static_cast<unsigned char>(text[at - back]) & 0xc0) != 0x80) return at - back;
    }
    return at;
}

void line_prefixer::feed(std::string_view bytes) {
    m_has_altered = m_has_altered || bytes.find('\0') != std::string_view::npos;
    while (!bytes.empty()) {
        const std::string_view fitting = bytes.substr(0, m_max_bytes + 1 - m_partial.size());  // with the newline
        const std::size_t end = std::min(fitting.find('\n'), fitting.size());
        const std::size_t known = m_partial.empty() ? 0 : m_partial.size() - 1;
        m_partial += fitting.substr(0, end);
        bytes.remove_prefix(std::min(end + 1, fitting.size()));
        if (end == fitting.size() && m_partial.size() <= m_max_bytes) {
            m_redraws = m_redraws || is_redrawn(std::string_view(m_partial).substr(known));
            // Bars of several processes do not take turns: the first stays, unless the main process has one.
            const bool has_turn = m_prefix.empty() || m_to->open_line() == 0 || m_to->open_line() == m_open_line;
            if ((m_redraws || m_shows_all) && has_turn) show(m_partial);
            return;
        }
        const std::size_t length = end < fitting.size() ? m_partial.size() : std::max(character_start(m_partial, m_max_bytes), m_shown);
        m_has_altered = m_has_altered || end == fitting.size();
        pass_on(std::string_view(m_partial).substr(0, length));
        m_partial.erase(0, length);
    }
}

void line_prefixer::finish() {
    if (!m_partial.empty()) pass_on(m_partial);
    m_partial.clear();
}

void line_prefixer::pass_on(std::string_view line) {
    show(line);
    m_to->append({});
    m_shown = 0;
    m_redraws = false;
}

void line_prefixer::show(std::string_view start) {
    if (m_shown == 0 || m_to->open_line() != m_open_line) {
        m_open_line = m_to->append_open(m_prefix);
        m_shown = start.substr(0, m_shown).rfind('\r') + 1;  // what is on the screen is drawn again
    }
    m_to->continue_line(start.substr(std::exchange(m_shown, start.size())));
}

}  // namespace peerd
