// The same HTTP server on every peer.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/http/routes.hpp>
#include <covey/http/server.hpp>

#include <map>

namespace covey::http {

namespace detail {
class ingress_state;
}

/// A handle to the servers of `start_on_every_peer`. They stop when the last copy is destroyed, but keep running if the peer that
/// started them stops or dies first. Thread-safe; not serializable.
class ingress {
public:
    /// For `start_on_every_peer`.
    ingress(std::shared_ptr<detail::lifetime> running, std::shared_ptr<detail::ingress_state> state) noexcept
        : m_lifetime(std::move(running)), m_state(std::move(state)) {}

    /// Returns the bound address on each live peer.
    std::map<peer_id, endpoint> addresses() const;
    /// Stops every server as `server::stop` does.
    task<void> stop() const;
    /// Waits as `server::wait` does.
    task<void> wait() const;

private:
    std::shared_ptr<detail::lifetime> m_lifetime;
    std::shared_ptr<detail::ingress_state> m_state;
};

namespace detail {

/// Starts the server with this id on the peer that the options name.
using remote_starter = unique_function<task<endpoint>(const call_options&, std::uint64_t)>;

settings ingress_settings(const server_options& options);
task<ingress> start_ingress(remote_starter starter);
/// Starts a server that this peer owns, unless the id has one.
task<endpoint> host_server(std::uint64_t id, settings from, routes table);

template <auto MakeRoutes, class... Args>
task<endpoint> start_hosted(std::uint64_t id, settings from, const Args&... args) {
    return host_server(id, std::move(from), MakeRoutes(args...));
}

}  // namespace detail

/// Starts a server with the routes `MakeRoutes(args...)` on every peer of this program, and on peers that join while the caller's peer
/// lives. The arguments must be serializable. Peers on one machine share the port, and each reads the certificate from its own disk.
/// If a current peer cannot start its server, this stops the others and throws as `remote` does.
template <auto MakeRoutes, class... Args>
    requires(std::copy_constructible<Args> && ...) && std::is_invocable_r_v<routes, decltype(MakeRoutes), const Args&...>
task<ingress> start_on_every_peer(const server_options& options, const Args&... args) {
    return detail::start_ingress([from = detail::ingress_settings(options), ... args = args](const call_options& where, std::uint64_t id) {
        return remote(where, fn<&detail::start_hosted<MakeRoutes, Args...>>, id, from, args...);
    });
}

}  // namespace covey::http
