// Holds an app's port, and starts, replaces and stops the process behind it.
#pragma once

#include <peerd/apps/app_connection.hpp>

#include <condition_variable>
#include <list>
#include <mutex>
#include <thread>

namespace peerd {

struct app_status {
    std::string state;  ///< "idle", "starting", "running" or "failed"
    std::int32_t pid = 0;
    std::uint64_t starts = 0;
    std::string failure;  ///< of the last process, with its last error output
};

/// Thread-safe. It has one thread, which owns the processes and relays the connections.
class app_server {
public:
    /// Listens at "HOST:PORT", where the host is an IP address. Throws std::runtime_error.
    explicit app_server(const std::string& listen);
    ~app_server();
    app_server(const app_server&) = delete;
    app_server& operator=(const app_server&) = delete;

    /// Returns "HOST:PORT" with the port that was bound.
    const std::string& address() const noexcept { return m_address; }

    /// Starts a candidate next to the current build, and blocks until it listens. Throws std::runtime_error. One candidate at a time.
    void prepare(app_launch launch);
    /// Gives new requests to the candidate, and lets the previous process finish its own.
    void promote();
    void discard();
    /// Replaces the build without trying it first.
    void restore(app_launch launch);
    /// Until there is a build, answers requests with status 503 and reports `why`.
    void refuse(std::string why);
    /// Closes the port and retires all processes. Their requests get some seconds, or the time of a drain.
    void close();
    /// After `close`, blocks until the processes have ended.
    void wait();

    app_status status() const;
    /// Returns the last 64 KiB of output.
    std::string log() const;

private:
    using clock = app_process::clock;
    using process_ptr = std::shared_ptr<app_process>;

    void run();
    void update_processes();
    void route();
    void wait_and_relay(std::unique_lock<std::mutex>& lock);
    void accept_clients();
    process_ptr start(const app_launch& launch);
    bool has_requests(const process_ptr& process) const;
    static void retire(process_ptr& process);
    void wake() const noexcept;

    descriptor m_listener;
    std::string m_address;
    descriptor m_wake;

    mutable std::mutex m_mutex;  // the thread holds it except while it waits
    std::condition_variable m_changed;
    std::optional<app_launch> m_launch;
    std::optional<app_launch> m_candidate_launch;
    process_ptr m_current;
    process_ptr m_candidate;
    std::vector<process_ptr> m_processes;
    std::list<app_connection> m_connections;
    clock::time_point m_last_busy = clock::now();
    clock::time_point m_next_start{};
    clock::time_point m_next_accept{};
    bool m_is_closed = false;
    std::uint64_t m_starts = 0;
    std::string m_failure;
    std::string m_log;
    std::thread m_thread;
};

}  // namespace peerd
