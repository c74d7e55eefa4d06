// Keeps other machines from a replica's own port, where neither the app's address nor its token restricts them.
//
// A program may listen on all addresses. The guard finds such a socket, takes a copy of its descriptor, and limits it to loopback. That
// needs no privilege, and changes nothing else on the host.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <string>

namespace peerd {

/// Returns false if the kernel says that no TCP socket listens at the port. Unlike a connection, the program does not notice this.
bool may_have_listener(std::uint16_t port);

/// Thread-safe. It changes only the sockets of this process's descendants.
class port_guard {
public:
    /// `has_token`: its app has one, which the warnings then mention.
    explicit port_guard(bool has_token) noexcept : m_bypassed(has_token ? "the token" : "the gateway") {}

    /// Limits the sockets that have begun to listen at the port since the last call, and ends the connections that other machines have
    /// made meanwhile. Returns why the port may be open to them, or an empty text. Blocks briefly.
    std::string check(std::uint16_t port);

private:
    struct listener {
        unsigned attempts = 0;
        std::string failure;
    };

    const char* m_bypassed;
    std::mutex m_mutex;                             // guards the rest
    std::map<std::uint32_t, listener> m_listeners;  // by inode
    bool m_may_have_intruders = false;
};

}  // namespace peerd
