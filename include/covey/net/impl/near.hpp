// Two processes of one machine: how they find each other, who may, and the memory they share.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/net/memory_ring.hpp>

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <new>
#include <string>
#include <utility>

namespace covey::detail {

struct near_counts {
    std::atomic<std::uint64_t> over_memory{0}, over_local_socket{0}, other_user{0}, failed{0};
    near_statistics read() const noexcept { return {over_memory.load(), over_local_socket.load(), other_user.load(), failed.load()}; }
};

/// The abstract name of who listens there: nobody needs a file for it, it ends with its socket, and like an address of the loopback it means
/// something in one network namespace only.
inline std::string near_name(const endpoint& listening) {
    return std::string(1, '\0') + "covey/" + std::to_string(::geteuid()) + "/" + to_string(listening);
}

/// Anybody may take any such name, so both sides ask the kernel who the other is.
inline bool is_same_user(int socket) noexcept {
    ucred other{};
    socklen_t size = sizeof other;
    return ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &other, &size) == 0 && other.uid == ::geteuid();
}

/// Who is at the other end of a local socket, on the word of the kernel; 0: it cannot be seen from here.
inline std::int32_t process_behind(int socket) noexcept {
    ucred other{};
    socklen_t size = sizeof other;
    return ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &other, &size) == 0 ? other.pid : 0;
}

/// Two rings in memory that two processes have mapped: a page for the words of both, then their bytes. The first is written by who made it.
class shared_rings {
public:
    static constexpr std::size_t ring_bytes = std::size_t{256} * 1024;

    shared_rings() noexcept = default;
    shared_rings(shared_rings&& other) noexcept : m_base(std::exchange(other.m_base, nullptr)), m_is_maker(other.m_is_maker) {}
    shared_rings& operator=(shared_rings&&) = delete;
    ~shared_rings() {
        if (m_base != nullptr) ::munmap(m_base, all_bytes);
    }

    /// New memory; `memory`: what maps it elsewhere. Without a mapping where there is none. All of it is there from the beginning:
    /// memory that turned out to be missing later would end the process.
    static shared_rings make(descriptor& memory) noexcept {
        constexpr unsigned no_exec_seal = 8;  // MFD_NOEXEC_SEAL, of Linux 6.3, which some systems insist on
        memory = descriptor(::memfd_create("covey", MFD_CLOEXEC | MFD_ALLOW_SEALING | no_exec_seal));
        if (!memory) memory = descriptor(::memfd_create("covey", MFD_CLOEXEC | MFD_ALLOW_SEALING));
        if (!memory || ::ftruncate(memory.get(), all_bytes) != 0 || ::fallocate(memory.get(), 0, 0, all_bytes) != 0) return {};
        if (::fcntl(memory.get(), F_ADD_SEALS, seals) != 0) return {};
        shared_rings rings(memory.get(), true);
        for (std::size_t i = 0; i < 2; ++i) {
            if (rings) ::new (rings.m_base + i * sizeof(net::ring_words)) net::ring_words;
        }
        return rings;
    }
    /// What another process made. Without a mapping when it cannot be mapped, or might shrink under us.
    static shared_rings map(const descriptor& memory) noexcept {
        struct stat about{};
        const int sealed = ::fcntl(memory.get(), F_GET_SEALS);
        if (sealed < 0 || (sealed & seals) != seals || ::fstat(memory.get(), &about) != 0 || about.st_size != all_bytes) return {};
        return {memory.get(), false};
    }
    explicit operator bool() const noexcept { return m_base != nullptr; }

    net::ring_writer writer() const noexcept { return {words(!m_is_maker), bytes(!m_is_maker)}; }
    net::ring_reader reader() const noexcept { return {words(m_is_maker), bytes(m_is_maker)}; }
    memory_watch::words watched() const noexcept {
        net::ring_words& in = words(m_is_maker);
        return {&in.written, &in.nobody_reads, &in.writer_cpu, !m_is_maker};
    }

private:
    static constexpr std::size_t head_bytes = 4096;
    static constexpr off_t all_bytes = head_bytes + 2 * ring_bytes;
    static constexpr int seals = F_SEAL_SHRINK | F_SEAL_GROW;
    static_assert(2 * sizeof(net::ring_words) <= head_bytes);

    shared_rings(int memory, bool is_maker) noexcept : m_is_maker(is_maker) {
        void* const at = ::mmap(nullptr, all_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0);
        if (at != MAP_FAILED) m_base = static_cast<std::byte*>(at);
    }
    net::ring_words& words(std::size_t i) const noexcept {
        return *std::launder(reinterpret_cast<net::ring_words*>(m_base + i * sizeof(net::ring_words)));
    }
    std::span<std::byte> bytes(std::size_t i) const noexcept { return {m_base + head_bytes + i * ring_bytes, ring_bytes}; }

    std::byte* m_base = nullptr;
    bool m_is_maker = false;
};

/// The first bytes of who accepts: they say what the connection goes over, and bring the memory.
struct near_greeting {
    std::array<char, 8> magic{'c', 'o', 'v', 'e', 'y', 'n', 'r', '1'};
    std::uint64_t ring_bytes = 0;  ///< 0: the socket itself carries the bytes

    /// `memory` may be none. The socket is new, so there is room.
    bool send(int socket, const descriptor& memory) noexcept {
        iovec all{this, sizeof *this};
        msghdr message{};
        message.msg_iov = &all;
        message.msg_iovlen = 1;
        alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
        if (memory) {
            message.msg_control = control.data();
            message.msg_controllen = control.size();
            cmsghdr* const c = CMSG_FIRSTHDR(&message);
            c->cmsg_level = SOL_SOCKET;
            c->cmsg_type = SCM_RIGHTS;
            c->cmsg_len = CMSG_LEN(sizeof(int));
            const int fd = memory.get();
            std::memcpy(CMSG_DATA(c), &fd, sizeof fd);
        }
        return ::sendmsg(socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL) == sizeof *this;
    }
    /// False: that was none. `memory`: what came with it.
    bool receive(int socket, descriptor& memory) noexcept {
        near_greeting theirs;
        iovec all{&theirs, sizeof theirs};
        msghdr message{};
        message.msg_iov = &all;
        message.msg_iovlen = 1;
        alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
        message.msg_control = control.data();
        message.msg_controllen = CMSG_LEN(sizeof(int));  // with the padding there would be room for a second one
        const ssize_t n = ::recvmsg(socket, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
        const cmsghdr* const c = n < 0 ? nullptr : CMSG_FIRSTHDR(&message);
        if (c != nullptr && c->cmsg_level == SOL_SOCKET && c->cmsg_type == SCM_RIGHTS && c->cmsg_len == CMSG_LEN(sizeof(int))) {
            int fd = -1;
            std::memcpy(&fd, CMSG_DATA(c), sizeof fd);
            memory = descriptor(fd);
        }
        if (n != sizeof theirs || theirs.magic != magic) return false;
        ring_bytes = theirs.ring_bytes;
        return true;
    }
};

}  // namespace covey::detail
