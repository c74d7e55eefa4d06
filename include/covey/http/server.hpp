// Starts and stops an HTTP server on this peer.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/http/options.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <string>

namespace covey::http {

class routes;

namespace detail {
class lifetime;
}

/// A handle to a running server. The server stops when the last copy is destroyed, and when its peer stops or leaves. Thread-safe.
class server {
public:
    /// For `start`.
    server(std::shared_ptr<detail::lifetime> running, const endpoint& address, bool has_tls) noexcept
        : m_lifetime(std::move(running)), m_address(address), m_has_tls(has_tls) {}

    /// Returns the bound address.
    endpoint address() const noexcept { return m_address; }
    /// Returns the address as a URL, such as "http://127.0.0.1:8000".
    std::string url() const;
    /// Stops accepting, lets requests finish for up to `drain_timeout`, cancels the rest and waits for their handlers.
    /// A handler must not await it.
    task<void> stop() const;
    /// Waits until the server has stopped. If the caller is asked to stop, this stops the server and then throws `stopped`.
    task<void> wait() const;

private:
    std::shared_ptr<detail::lifetime> m_lifetime;
    endpoint m_address;
    bool m_has_tls;
};

/// Starts a server with a copy of the routes. Throws errc::insecure_bind, address_in_use, bad_address, bad_argument, and auth_failed
/// for an unusable certificate.
task<server> start(const server_options& options, const routes& table);

/// Serves until the caller is asked to stop: `start`, then `server::wait`.
task<void> listen(const server_options& options, const routes& table);

}  // namespace covey::http
