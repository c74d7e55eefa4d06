// The messages between a program and its agents. Both sides come from one build, so the layout has no version.
#pragma once

#include <covey/process/detail/launch.hpp>
#include <covey/util/files.hpp>

#include <sys/socket.h>

#include <array>
#include <cerrno>
#include <cstdint>
#include <cstring>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace covey::detail::processes {

using launching::default_path;
using launching::sandbox_home;
using util::descriptor;

enum class message_type : std::uint32_t {
    // On an agent's standard input:
    setup,          ///< to a sandbox; values: user, processes, disk in MiB, memory to sample in MiB or 0
    ready,          ///< its answer, unless that is `failed`
    run,            ///< descriptors: the command's channel, its order, and then its own from number 0 on
    connect,        ///< to a sandbox; value: a port; descriptor: a socket to relay there
    discard,        ///< to a sandbox; descriptor: a pipe to read until its end
    out_of_memory,  ///< a sandbox's last message
    // On a command's channel:
    started,
    failed,  ///< text: the cause
    signal,  ///< value: its number
    stop,
    ended,  ///< values: the wait status, and whether the cgroup ran out of memory
};

/// One packet of a SOCK_SEQPACKET socket. What comes from a sandbox is untrusted.
struct message {
    message_type type = message_type::failed;
    std::array<std::uint32_t, 4> values{};
    std::array<char, 400> characters{};

    std::string_view text() const noexcept { return {characters.data(), ::strnlen(characters.data(), characters.size())}; }
    static message failure(std::string_view cause) noexcept {
        message made;
        cause.copy(made.characters.data(), made.characters.size());
        return made;
    }
};

inline constexpr std::size_t max_descriptors = 16;

/// Never blocks. Returns false with errno set on failure.
inline bool send_message(int socket, message what, std::span<const descriptor> descriptors = {}) noexcept {
    alignas(cmsghdr) std::array<char, CMSG_SPACE(max_descriptors * sizeof(int))> control{};
    iovec bytes{&what, sizeof what};
    msghdr packet{};
    packet.msg_iov = &bytes;
    packet.msg_iovlen = 1;
    if (!descriptors.empty()) {
        packet.msg_control = control.data();
        packet.msg_controllen = CMSG_SPACE(descriptors.size() * sizeof(int));
        auto* const rights = reinterpret_cast<cmsghdr*>(control.data());
        rights->cmsg_level = SOL_SOCKET;
        rights->cmsg_type = SCM_RIGHTS;
        rights->cmsg_len = CMSG_LEN(descriptors.size() * sizeof(int));
        for (std::size_t i = 0; i < descriptors.size(); ++i) {
            const int number = descriptors[i].get();
            std::memcpy(CMSG_DATA(rights) + i * sizeof(int), &number, sizeof number);
        }
    }
    return ::sendmsg(socket, &packet, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0;
}

enum class reception { complete, none_yet, closed };

/// Never blocks. A malformed packet counts as the end. The kernel drops a packet's descriptors if `descriptors` is null.
inline reception receive_message(int socket, message& what, std::vector<descriptor>* descriptors = nullptr) {
    alignas(cmsghdr) std::array<char, CMSG_SPACE(max_descriptors * sizeof(int))> control{};
    iovec bytes{&what, sizeof what};
    msghdr packet{};
    packet.msg_iov = &bytes;
    packet.msg_iovlen = 1;
    if (descriptors != nullptr) {
        packet.msg_control = control.data();
        packet.msg_controllen = control.size();
    }
    ssize_t size = ::recvmsg(socket, &packet, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    // If the other side closed with unread messages, that error comes before the messages that it has sent.
    if (size < 0 && errno == ECONNRESET) size = ::recvmsg(socket, &packet, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (size < 0) return errno == EAGAIN || errno == EINTR ? reception::none_yet : reception::closed;
    if (cmsghdr* const rights = CMSG_FIRSTHDR(&packet); descriptors != nullptr && rights != nullptr && rights->cmsg_type == SCM_RIGHTS) {
        for (std::size_t at = 0; CMSG_LEN(at + sizeof(int)) <= rights->cmsg_len; at += sizeof(int)) {
            int number = -1;
            std::memcpy(&number, CMSG_DATA(rights) + at, sizeof number);
            descriptors->emplace_back(number);
        }
    }
    return size == sizeof what && (packet.msg_flags & MSG_TRUNC) == 0 ? reception::complete : reception::closed;
}

enum class action : std::uint8_t {
    execute,
    execute_runtime,  ///< also enters the order's cgroup, and becomes the kernel's first victim for lack of memory
    read_file,        ///< copies the file arguments[0] to the output
    write_file,       ///< copies the input there
    make_folder,
};

/// What an agent is to run. It is passed in a memory file, because it can be larger than a packet.
struct order {
    struct numbers {
        std::int64_t grace_ms = 0;
        std::uint64_t file_bytes = 0;
        std::uint32_t file_mode = 0;
        std::uint32_t argument_count = 0;
        action what = action::execute;
    } fixed;
    std::string directory;  ///< empty: the agent's own
    std::string cgroup;     ///< removed at the end; may be empty
    std::vector<std::string> arguments, environment;

    std::string encode() const {
        numbers counted = fixed;
        counted.argument_count = static_cast<std::uint32_t>(arguments.size());
        std::string bytes(reinterpret_cast<const char*>(&counted), sizeof counted);
        bytes.append(directory).append(1, '\0').append(cgroup).append(1, '\0');
        for (const std::vector<std::string>* const list : {&arguments, &environment}) {
            for (const std::string& each : *list) bytes.append(each).append(1, '\0');
        }
        return bytes;
    }

    /// Takes only what `encode` has returned.
    static order decode(const std::string& bytes) {
        order made;
        std::memcpy(&made.fixed, bytes.data(), sizeof made.fixed);
        std::size_t at = sizeof made.fixed;
        const auto next = [&] {
            std::string text = bytes.c_str() + at;
            at += text.size() + 1;
            return text;
        };
        made.directory = next();
        made.cgroup = next();
        while (at < bytes.size()) (made.arguments.size() < made.fixed.argument_count ? made.arguments : made.environment).push_back(next());
        return made;
    }
};

}  // namespace covey::detail::processes
