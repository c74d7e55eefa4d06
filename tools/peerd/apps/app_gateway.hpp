// An app's port on this daemon: opens it as the records say, and routes to the replicas that daemons have reported.
#pragma once

#include <peerd/apps/app_records.hpp>
#include <peerd/apps/app_reports.hpp>
#include <peerd/apps/gateway_credentials.hpp>

#include <covey/task/event.hpp>

namespace peerd {

/// Not thread-safe.
class app_gateway {
public:
    using time = std::chrono::milliseconds;

    /// `changed` is set when a request needs a replica.
    app_gateway(std::string name, daemon_id daemon, app_relay& relay, covey::event& changed)
        : m_name(std::move(name)), m_daemon(daemon), m_relay(relay), m_changed(changed) {}

    /// Opens a port that is about to be recorded, and returns its address. Throws std::runtime_error.
    std::string reserve(const std::string& listen, time now);
    /// `is_closing`: the daemon shuts down, and decides how long requests may take.
    void update_port(const app_entry& entry, bool is_closing, time now);
    /// `cannot_start`: waiting for a replica is useless.
    void route(const app_entry& entry, const heard_reports& reports, const gateway_credentials& credentials, bool cannot_start, time now);
    void measure(app_report& report, time now);

    /// Returns the lines of the access log that `update_port` has collected.
    std::string take_access_log() noexcept { return std::exchange(m_access_log, {}); }
    /// Returns the replica_report::address of each replica that the port cannot reach.
    std::set<std::string> unreachable() const;
    bool has_port() const noexcept { return m_port != nullptr || !m_closed.empty(); }
    /// Returns why the port cannot be opened.
    const std::string& failure() const noexcept { return m_failure; }
    /// Returns what is wrong with a port that serves, or an empty text.
    const std::string& warning() const noexcept { return m_warning; }
    /// Returns true while it refuses requests because it has no token to compare; `warning` says why.
    bool lacks_token() const noexcept { return m_lacks_token; }

private:
    route_options options_for(const app_definition& app, const app_entry& entry, const gateway_credentials& credentials) const;
    void note_warning(const app_version& version, const gateway_credentials& credentials);
    bool is_exposed() const { return !covey::endpoint::parse(m_port->address()).is_loopback(); }
    void open(const std::string& listen, time now);
    void close(time deadline);
    std::vector<app_port*> ports() const;

    std::string m_name;
    daemon_id m_daemon;
    app_relay& m_relay;
    covey::event& m_changed;
    std::unique_ptr<app_port> m_port;
    std::multimap<time, std::unique_ptr<app_port>> m_closed;  // by the deadline of their requests
    time m_reserved_until{};
    std::string m_failure;
    std::string m_warning;
    bool m_lacks_token = false;
    std::string m_access_log;
    time m_measured{};  // the rest is as of then
    double m_request_seconds = 0;
    std::uint64_t m_load = 0;
    std::uint64_t m_requests = 0;
};

}  // namespace peerd
