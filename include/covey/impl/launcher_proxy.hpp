// The messages with which a main peer sends all its traffic through its launcher, because the job's hosts cannot be reached directly.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/core/error.hpp>

#include <cstring>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include <sys/socket.h>

namespace covey::detail {

/// Names one end of a SOCK_SEQPACKET pair, which carries proxy_message.
inline constexpr const char* proxy_variable = "COVEY_PROXY_FD";

struct proxy_message {
    enum class type : char {
        bound = 'b',     ///< the peer accepts connections and datagrams at `address`, on loopback
        connect = 'c',   ///< comes with a listener, whose first connection is for `address`
        datagram = 'd',  ///< from the peer: to `address`. From the launcher, over UDP: from `address`
    };
    type kind = type::datagram;
    endpoint address{};
    std::string_view payload{};

    std::string encode() const { return (static_cast<char>(kind) + to_string(address) + '\n').append(payload); }
    /// The payload points into `bytes`. Returns nothing for a malformed message.
    static std::optional<proxy_message> decode(std::string_view bytes) {
        const std::size_t end = bytes.find('\n');
        if (end == 0 || end == std::string_view::npos) return std::nullopt;
        try {
            return proxy_message{static_cast<type>(bytes[0]), endpoint::parse(bytes.substr(1, end - 1)), bytes.substr(end + 1)};
        } catch (const error&) {
            return std::nullopt;
        }
    }
};

/// Sends one message with copies of the descriptors. Never blocks. Returns false, with errno set, if it was not sent.
inline bool send_with_files(int socket, std::string bytes, std::span<const int> files = {}) {
    iovec data{bytes.data(), bytes.size()};
    std::vector<char> control(CMSG_SPACE(files.size_bytes()));
    msghdr message{};
    message.msg_iov = &data;
    message.msg_iovlen = 1;
    if (!files.empty()) {
        message.msg_control = control.data();
        message.msg_controllen = control.size();
        cmsghdr rights{};
        rights.cmsg_len = CMSG_LEN(files.size_bytes());
        rights.cmsg_level = SOL_SOCKET;
        rights.cmsg_type = SCM_RIGHTS;
        std::memcpy(control.data(), &rights, sizeof rights);
        std::memcpy(control.data() + CMSG_LEN(0), files.data(), files.size_bytes());
    }
    return ::sendmsg(socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0;
}

}  // namespace covey::detail
