// Carries requests from an app's port to its replicas, on this machine or another. It starts no process and reads no record.
//
//     relay.offer("web/1", 41234);                           // on the replica's machine, once it is healthy
//     const hop_address there = relay.hop("10.0.0.2", "10.0.0.2");
//
//     const auto port = relay.listen("0.0.0.0:8000", wake);  // on each machine that serves the app
//     port->set_replicas({{"web/0", {}}, {"web/1", there}});
//
//     relay.withdraw("web/1");                               // on the replica's machine; stop it once `users` returns 0
#pragma once

#include <peerd/relay/access_rules.hpp>
#include <peerd/relay/replica_facts.hpp>

#include <covey/task/task.hpp>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

namespace peerd {

namespace relaying {
struct engine;
class reactor;
class router;
class shared_port;
}  // namespace relaying

/// How other daemons reach the replicas of a machine. Give it only to trusted daemons, over the mesh, and never store or print it.
struct hop_address {
    std::string address;  ///< "IP:PORT"; empty: this machine
    std::string secret;
};

struct replica_address {
    std::string id;  ///< as offered on its machine; unique in the cluster, and new for each process
    hop_address hop;
    bool only_has_sessions = false;  ///< it gets the requests of its sessions, and no others
};

struct route_options {
    /// "header:NAME", "cookie:NAME", "query:NAME", "cookie", "client", "path", "model" or "prompt". Requests without it go to the least
    /// loaded replica. With the last two, completions and embeddings are retried until the client has a part of them.
    std::string key;
    /// Requests that this port gives one replica at a time; further ones wait. 0: no limit.
    std::size_t max_in_flight = 0;
    /// Requests beyond this number, or that wait longer than this for a replica, get status 503. @{
    std::size_t max_waiting = 4096;
    std::chrono::milliseconds wait_timeout = std::chrono::seconds(60);
    /// @}
    /// Its name, which labels its metrics. It cannot change.
    std::string app;
    access_rules access;
    /// The app has only reserved the port, and gets no requests.
    bool is_pending = false;
    /// A request that makes no progress for so long gets status 504, unless it has become a stream. 0: no limit.
    std::chrono::milliseconds request_timeout{};
    bool logs_access = false;
};

/// Stops exporting the metrics of an app that is gone.
void remove_app_metrics(const std::string& app);
/// Throws std::runtime_error unless `key` is empty or valid for route_options.
void check_route_key(const std::string& key);
/// Returns true if a value of that valid key stays with the replica that has it.
bool route_key_has_sessions(const std::string& key);

struct replica_load {
    std::string id;
    std::size_t in_flight = 0;
    bool is_ejected = false;  ///< it cannot be reached, or was withdrawn
};

/// What one port sees. A tunnel or WebSocket counts as one request.
struct port_load {
    std::size_t in_flight = 0;
    std::size_t waiting = 0;
    std::uint64_t requests = 0;
    std::uint64_t retries = 0;
    std::uint64_t failures = 0;          ///< requests that the relay answered with 502 or 503, or had to cut off
    double request_seconds = 0;          ///< integral of in_flight + waiting; its slope is the mean concurrency
    std::vector<replica_load> replicas;  ///< including removed ones that still have requests
};

/// An app's part of a listening port. Thread-safe, and no call waits for I/O. Destroying it resets the requests in progress.
class app_port {
public:
    app_port(std::shared_ptr<relaying::engine> engine, const std::string& address, std::function<void()> on_demand,
             const route_options& options);
    ~app_port();
    app_port(const app_port&) = delete;
    app_port& operator=(const app_port&) = delete;

    /// Returns "HOST:PORT" with the port that was bound.
    const std::string& address() const noexcept { return m_address; }
    /// Throws as `check_route_key`.
    void set_options(const route_options& options);
    /// Sets where new requests go. A replica that is left out finishes its requests. Repeating a list is cheap.
    void set_replicas(const std::vector<replica_address>& replicas);
    /// While true, requests get status 503 instead of waiting if no replica is reachable. For an app that cannot start.
    void set_refusing(bool is_refusing);
    /// Stops listening unless other apps use the port, and closes each connection after its request. It has drained when `load` shows nothing in flight or waiting.
    void close();
    port_load load() const;
    /// Returns the lines of the access log since the last call.
    std::string take_access_log();

private:
    std::shared_ptr<relaying::engine> m_engine;
    relaying::router* m_router = nullptr;
    relaying::shared_port* m_port = nullptr;
    std::string m_address;
};

/// As a health check's path, it asks gRPC's health service, about the service after a "?" or else the whole server.
inline constexpr std::string_view grpc_health_path = "/grpc.health.v1.Health/Check";

struct health_check {
    std::uint16_t port = 0;  ///< at 127.0.0.1
    std::string path;        ///< the request must get a status of 200 to 299; empty: accepting a connection is enough
    std::string token;       ///< sent as a bearer token unless empty
    std::chrono::milliseconds timeout = std::chrono::seconds(2);
    program_protocol protocol = program_protocol::http1;  ///< unknown: HTTP/1.1, and then HTTP/2
    bool prefers_grpc = false;                            ///< a program that speaks only HTTP/2 gets gRPC's check instead of `path`

    std::string host{};    ///< for the Host header; empty: the replica's own address
    std::string fields{};  ///< further whole lines of the request
    std::string method = "GET";
};

struct health_result {
    std::string complaint;  ///< empty if the replica is healthy
    bool has_connected = false;
    bool has_timed_out = false;                             ///< after it has connected
    int status = 0;                                         ///< of a response that was not healthy, also for gRPC's statuses
    program_protocol protocol = program_protocol::unknown;  ///< of its response
};

/// One for each daemon. Thread-safe, and no call waits for I/O. Its thread starts with its first socket.
class app_relay {
public:
    app_relay();
    ~app_relay();
    app_relay(const app_relay&) = delete;
    app_relay& operator=(const app_relay&) = delete;

    /// Listens at "IP:PORT", or joins the apps that do. `on_demand` is called when a request finds no replica with capacity and no other is waiting, and when a
    /// replica is ejected. It runs with the relay locked, so it should only set an event. Throws std::runtime_error.
    std::unique_ptr<app_port> listen(const std::string& address, std::function<void()> on_demand, const route_options& options = {});

    /// Lets the ports of all daemons reach the replica that listens at 127.0.0.1:`port`. The id has 1 to 255 bytes.
    void offer(const std::string& id, std::uint16_t port, replica_facts facts = {});
    /// Drains it: every daemon stops giving it requests, even if its list still names it, and none is lost. `offer` undoes this.
    void withdraw(const std::string& id);
    /// Returns the connections to it from all daemons. After `withdraw`, only those with a request in progress stay.
    std::size_t users(const std::string& id) const;
    /// Returns true if it is offered, and one of its sessions was used within about that time.
    bool has_sessions(const std::string& id, std::chrono::milliseconds within) const;

    /// Returns how other daemons reach the offered replicas. The first call opens a free port at the IP address `bind_host`. The secret
    /// changes and each is valid for at least ten minutes, so call this for every report. Throws std::runtime_error.
    hop_address hop(const std::string& bind_host, const std::string& advertised_host);

    /// The replica need not be offered.
    covey::task<health_result> probe(health_check check);

private:
    relaying::reactor& loop() const noexcept;

    std::shared_ptr<relaying::engine> m_engine;
};

}  // namespace peerd
