#include <peerd/relay/channel.hpp>

#include <cerrno>

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

namespace peerd::relaying {

void channel::set_socket(descriptor socket) {
    m_socket.reset(std::move(socket));
    if (m_socket.get() < 0) fail();
}

bool channel::transfer() {
    const bool had_failed = m_has_failed;
    if (m_socket.has(EPOLLERR)) {
        m_socket.clear(EPOLLERR);
        int number = 0;
        socklen_t size = sizeof number;
        if (getsockopt(m_socket.get(), SOL_SOCKET, SO_ERROR, &number, &size) == 0 && number != 0) note_error(number);
    }
    const bool has_written = flush();
    return receive() || has_written || m_has_failed != had_failed;
}

bool channel::is_established() {
    if (m_is_established) return true;
    sockaddr_storage address;
    socklen_t size = sizeof address;
    m_is_established = getpeername(m_socket.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0;
    return m_is_established;
}

void channel::consume(std::size_t count) noexcept {
    m_input.consume(count);
    m_input.shrink(0);
}

void channel::acknowledge() noexcept {
    const int yes = 1;
    setsockopt(m_socket.get(), IPPROTO_TCP, TCP_QUICKACK, &yes, sizeof yes);
}

void channel::send(std::string_view bytes) {
    if (m_backlog.empty()) bytes.remove_prefix(write_some(bytes));
    m_backlog.append(bytes.data(), bytes.size());
}

void channel::end_output() {
    if (!std::exchange(m_is_ending_output, true) && m_backlog.empty()) shutdown(m_socket.get(), SHUT_WR);
}

void channel::abort() noexcept {
    m_is_aborted = true;
    const ::linger reset{1, 0};
    setsockopt(m_socket.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
}

void channel::on_received(std::string_view bytes) {
    add_input(bytes);
    m_has_ended = bytes.empty();
}

void channel::fail() noexcept {
    note_error(ECONNRESET);
    m_is_reading = false;
    m_has_ended = true;
}

bool channel::has_unacknowledged_bytes() const noexcept {
    int count = 0;
    return ioctl(m_socket.get(), SIOCOUTQ, &count) == 0 && count > 1;  // a half-close counts as one
}

bool channel::flush() {
    if (m_backlog.empty()) return false;
    const std::size_t written = write_some(covey::as_text(m_backlog.view()));
    m_backlog.consume(written);
    m_backlog.shrink(0);
    if (m_backlog.empty() && m_is_ending_output) shutdown(m_socket.get(), SHUT_WR);
    return written != 0;
}

bool channel::receive() {
    constexpr std::uint32_t readable = EPOLLIN | EPOLLRDHUP | EPOLLHUP;
    if (!m_is_reading || !m_socket.has(readable) || !takes_input()) return false;
    const std::span<char> buffer = scratch();
    const ssize_t result = recv(m_socket.get(), buffer.data(), buffer.size(), 0);
    if (result < 0 && errno == EAGAIN) {
        m_socket.clear(readable);
        return false;
    }
    if (result < 0) note_error(errno);
    const std::size_t count = result > 0 ? static_cast<std::size_t>(result) : 0;
    if (count < buffer.size()) m_socket.clear(EPOLLIN);  // saves the read that would find nothing
    m_is_reading = count != 0;
    on_received({buffer.data(), count});
    return true;
}

/// After a failure it discards everything.
std::size_t channel::write_some(std::string_view bytes) noexcept {
    std::size_t written = 0;
    while (written < bytes.size() && !m_has_failed && m_socket.has(EPOLLOUT)) {
        const ssize_t result = ::send(m_socket.get(), bytes.data() + written, bytes.size() - written, MSG_NOSIGNAL);
        if (result >= 0) {
            written += static_cast<std::size_t>(result);
        } else if (errno == EAGAIN) {
            m_socket.clear(EPOLLOUT);
        } else {
            note_error(errno);
        }
    }
    return m_has_failed ? bytes.size() : written;
}

void channel::note_error(int number) noexcept {
    m_has_failed = true;
    if (number != EPIPE && !m_has_ended) m_is_cut = true;  // Linux reports a reset that follows an orderly end as EPIPE
}

}  // namespace peerd::relaying
