// One run of an app's program, from its start to its end.
#pragma once

#include <peerd/apps/app_monitor.hpp>
#include <peerd/launch/process_group.hpp>

#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

struct app_launch {
    /// Returns the program that is to listen on this loopback port.
    std::function<program(std::uint16_t port, const std::vector<std::string>& secrets)> make_program;
    /// Begins to read further variables for one start, and returns at once. Empty: there are none.
    std::function<std::future<std::vector<std::string>>()> read_secrets;
    std::chrono::milliseconds idle_limit{0};  ///< 0: it always runs
    std::chrono::milliseconds ready_limit{60'000};
    app_description app;
};

/// Belongs to the thread that made it. The destructor kills the process.
class app_process {
public:
    using clock = std::chrono::steady_clock;
    enum class phase : std::uint8_t { starting, serving, retiring, ended };

    /// If the program cannot start, the phase is `ended`.
    explicit app_process(app_launch launch);

    phase state() const noexcept { return m_phase; }
    pid_t pid() const noexcept { return m_child ? m_child->pid() : 0; }
    /// Returns why it ended, unless it was retired.
    const std::string& failure() const noexcept { return m_failure; }

    /// Returns a non-blocking connection to the program, which may still be in progress; empty on failure.
    descriptor connect() const;
    /// Asks the process to end once it has no requests, because SIGTERM cancels them. It then has some seconds before it is killed.
    void retire();
    /// Retires it, and replaces the usual time limit for its requests.
    void retire_within(clock::duration limit);
    /// Returns true if it was stopped with requests in progress.
    bool has_dropped_requests() const noexcept { return m_has_dropped_requests; }
    /// Adds the descriptors to wait for, and returns when to call `update` at the latest.
    clock::time_point watch(std::vector<pollfd>& fds) const;
    /// Appends new output to `log`.
    void update(std::string& log, bool has_requests);

private:
    void try_start();
    void start();
    bool is_listening() const;
    void read_output(std::string& log);
    void fail(const std::string& why);
    void end();

    app_launch m_launch;
    std::future<std::vector<std::string>> m_secrets;  // valid while the start waits for them
    descriptor m_reservation;                         // keeps the port from being given to anybody else
    std::uint16_t m_port = 0;
    std::optional<app_monitor> m_monitor;
    std::optional<process_group> m_child;
    phase m_phase = phase::starting;
    clock::time_point m_since = clock::now();  // of the phase
    clock::time_point m_requests_deadline;     // while it retires
    bool m_has_dropped_requests = false;
    std::string m_last_errors;
    std::string m_failure;
};

}  // namespace peerd
