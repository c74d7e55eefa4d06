// Copies bytes between a client and an app's process.
#pragma once

#include <peerd/apps/app_process.hpp>
#include <peerd/apps/http_tracker.hpp>

#include <memory>
#include <string>
#include <vector>

namespace peerd {

/// A connection is attached to a process when a request arrives. Between requests it can be detached again.
class app_connection {
public:
    using clock = app_process::clock;

    explicit app_connection(descriptor client);

    /// Returns true if a request waits for `attach` or `refuse`.
    bool is_waiting() const noexcept { return !m_process && !m_has_server_ended && !m_to_server.empty(); }
    /// Returns true if the process has a request in progress on it.
    bool is_busy() const noexcept { return m_process && (!m_http.is_quiet() || !m_to_client.empty() || m_has_client_ended); }
    bool is_closed() const noexcept { return !m_client; }
    const app_process* process() const noexcept { return m_process.get(); }

    void attach(std::shared_ptr<const app_process> process);
    /// The client does not notice it. Not for a busy connection.
    void detach();
    /// Answers with status 503.
    void refuse();
    /// Adds two descriptors to wait for, and returns when to call `update` at the latest.
    clock::time_point watch(std::vector<pollfd>& fds) const;
    void update(const pollfd& client, const pollfd& server);

private:
    void end_server();
    /// Closes the connection, and lets the program see that the client has gone.
    void drop();
    void flush();

    descriptor m_client;
    descriptor m_server;
    std::shared_ptr<const app_process> m_process;
    std::string m_to_server;  // nothing more is read until these have been written
    std::string m_to_client;
    http_tracker m_http;
    bool m_has_client_ended = false;
    bool m_has_server_ended = false;
    clock::time_point m_last_progress = clock::now();
};

}  // namespace peerd
