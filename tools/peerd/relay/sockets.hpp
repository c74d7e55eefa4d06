// Makes TCP connections, by dialling and by listening.
#pragma once

#include <peerd/relay/reactor.hpp>

#include <functional>
#include <string>

namespace peerd::relaying {

/// Begins to connect to "IP:PORT", or to a port at 127.0.0.1. Returns no descriptor if that fails at once. @{
descriptor dial(const std::string& address);
descriptor dial(std::uint16_t port);
/// @}

/// Has the kernel probe a connection that is silent for `after`, and end it if the probes go unanswered.
void keep_alive(const descriptor& socket, std::chrono::seconds after, std::chrono::seconds interval);

/// Bounds the connections of one or more listeners. Further clients wait in the kernel's queue.
struct connection_limit {
    std::size_t divisor;  ///< of the process's limit on descriptors
    std::size_t used = 0;
};

struct accepted_socket {
    struct release {
        void operator()(connection_limit* limit) const noexcept { --limit->used; }
    };
    using permit = std::unique_ptr<connection_limit, release>;

    descriptor socket;
    std::string host;  ///< the client's IP address
    permit counted;
};

class listener final : public activity {
public:
    /// Listens at "IP:PORT". Throws std::runtime_error.
    listener(reactor& loop, const std::string& address, connection_limit& limit, std::function<void(accepted_socket)> on_accept);
    ~listener() override;

    /// Returns "IP:PORT" with the port that was bound.
    const std::string& address() const noexcept { return m_address; }
    /// Accepts the clients that have already connected, and finishes.
    void close();

private:
    void step() override;
    void on_exception() noexcept override {}
    bool accept_one();

    watched_socket m_socket;
    std::string m_address;
    connection_limit& m_limit;
    std::function<void(accepted_socket)> m_on_accept;
};

}  // namespace peerd::relaying
