// The messages between a process and the launcher that started it.
#pragma once

#include <covey/call/detail/crash_report.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/wire/codec.hpp>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <optional>
#include <utility>

#include <fcntl.h>
#include <sys/socket.h>

namespace covey::detail {

struct launcher_message {
    enum class type : std::uint8_t {
        started,          ///< to the launcher; `report.peer` is the id of the process's peer
        leaving,          ///< to the launcher; the process ends on purpose
        crashed,          ///< to the launcher about the sender, or to the main process about a worker
        progressed,       ///< to the launcher; the process has finished calls, so it is not in a crash loop
        failed_to_start,  ///< to the launcher; the start hook or the join failed
    };
    type kind = type::started;
    crash_report report{};
};

/// One end of a SOCK_SEQPACKET pair. Never blocks.
class launcher_socket {
public:
    static constexpr const char* variable = "COVEY_LAUNCHER_FD";

    explicit launcher_socket(descriptor socket = descriptor()) noexcept : m_socket(std::move(socket)) {}

    /// Takes the socket that the launcher passed, if any, and hides it from child processes. Call it before there are threads.
    static launcher_socket inherit() noexcept {
        const char* const text = std::getenv(variable);
        const int fd = text != nullptr ? std::atoi(text) : -1;
        ::unsetenv(variable);
        int type = 0;
        socklen_t size = sizeof type;
        // A wrapper script may have closed it.
        if (::getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) != 0 || type != SOCK_SEQPACKET) return launcher_socket();
        ::fcntl(fd, F_SETFD, FD_CLOEXEC);
        return launcher_socket(descriptor(fd));
    }

    explicit operator bool() const noexcept { return static_cast<bool>(m_socket); }
    int fd() const noexcept { return m_socket.get(); }

    /// Drops the message if the other end is gone or has stopped reading.
    void send(const launcher_message& message) const {
        if (!m_socket) return;
        byte_buffer bytes;
        wire::encode(bytes, message);
        static_cast<void>(::send(fd(), bytes.view().data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL));
    }

    /// Returns nothing if no message is waiting, or the next one is malformed.
    std::optional<launcher_message> receive() const {
        std::array<std::byte, 2 * crash_report::max_name_size> bytes{};
        const auto read = [&] { return ::recv(fd(), bytes.data(), bytes.size(), MSG_DONTWAIT); };
        ssize_t size = read();
        if (size < 0 && errno == ECONNRESET) size = read();  // reported once, if the other end closed with unread messages
        if (size <= 0) return std::nullopt;
        try {
            launcher_message message;
            wire::decode_into(bytes_view(bytes.data(), static_cast<std::size_t>(size)), message);
            return message;
        } catch (const error&) {
            return std::nullopt;
        }
    }

private:
    descriptor m_socket;
};

}  // namespace covey::detail
