// Chooses a replica's port, and keeps others from its TCP ports where neither the app's address nor its token restricts them.
//
// Each call of `listen` in the replica waits while the guard copies its socket and restricts that. This needs no privilege, and changes
// nothing else on the host. Where the kernel allows neither, the guard looks for listeners, and fails at one that is beyond loopback.
#pragma once

#include <peerd/launch/process.hpp>

#include <covey/core/endpoint.hpp>
#include <covey/task/event.hpp>

#include <cstdint>
#include <mutex>
#include <set>
#include <thread>

struct seccomp_notif;

namespace peerd {

/// Returns a free port that no daemon of this host takes while `reservation` is open. The port itself stays unbound, because a server
/// without SO_REUSEADDR could not bind it otherwise. Throws std::system_error.
std::uint16_t reserve_replica_port(descriptor& reservation);

/// Returns false if the kernel says that no TCP socket listens at the port. Unlike a connection, the program does not notice this.
bool may_have_listener(std::uint16_t port);

/// Thread-safe. It must outlive the replica's processes.
class port_guard {
public:
    struct setup {
        std::uint16_t port = 0;       ///< to which its gateways connect
        bool is_open = false;         ///< anyone may reach that one
        bool has_workers = false;     ///< other hosts must reach its mesh, whose ports the kernel chooses
        bool excludes_users = false;  ///< of this host, too; see replica_ports.hpp
    };

    /// `failed` is set once there is a `failure`. Throws std::system_error.
    port_guard(setup how, covey::event& failed);
    ~port_guard();

    /// Returns what each process of the replica must start with.
    restrictions restriction() const { return {{}, {}, m_ends.second.get(), m_setup.excludes_users}; }
    /// Looks at the host's listeners, if the guard may have missed one. Blocks.
    void look();
    /// Returns why the replica must end, or an empty text.
    std::string failure() const;

private:
    void run();
    descriptor take_process();
    void answer(const descriptor& calls);
    /// Returns false if the socket must not listen.
    bool restrict_listener(const descriptor& socket);
    void sign_own_connection(const descriptor& socket, const seccomp_notif& call) const;
    bool must_limit(const covey::endpoint& address) const;
    void fail_at(const covey::endpoint& address);

    const setup m_setup;
    covey::event& m_failed;
    const std::string m_key;
    const std::pair<descriptor, descriptor> m_ends = make_message_pair();
    mutable std::mutex m_mutex;  // guards the rest
    std::vector<pid_t> m_leaders;
    std::set<std::string> m_harmless;  // the links of listeners that are limited, or not the replica's
    std::string m_obstacle;            // why it may have missed one
    std::string m_failure;
    std::thread m_thread;
};

}  // namespace peerd
