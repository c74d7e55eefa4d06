// Pauses of a job: a stopped main process, and Ctrl-Z.
#pragma once

#include <peerd/launch/process_group.hpp>
#include <peerd/remote/deploy.hpp>

#include <covey/core/detail/pause_file.hpp>
#include <covey/task/scope.hpp>

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <vector>

namespace peerd {

/// Owns the pause file of a job's processes on this host. Throws std::system_error.
class job_pause {
public:
    job_pause();

    const std::string& path() const noexcept { return m_path; }
    /// The entry for a child's environment.
    std::string variable() const { return "COVEY_PAUSE_FILE=" + m_path; }
    void set_paused(bool paused) const noexcept { covey::detail::pause_file(m_path).set_paused(paused); }

private:
    descriptor m_file;
    std::string m_path;
};

/// Tells a job's daemons when its state changes. Thread-safe.
class pause_reporter {
public:
    /// Runs in `calls`, which must be joined before this is destroyed.
    pause_reporter(covey::scope& calls, std::string job, std::vector<covey::peer_id> daemons, const job_pause& pause);

    /// Reports the change, and waits up to two seconds for the daemons.
    void set_suspended(bool suspended);
    /// Reports later changes to this daemon too, or no longer. @{
    void add(covey::peer_id daemon);
    void remove(covey::peer_id daemon);
    /// @}

private:
    covey::task<void> watch();
    void report_change();
    covey::task<void> send(covey::peer_id daemon, job_state state, std::uint64_t sequence);

    covey::scope& m_calls;
    const std::string m_job;
    const covey::detail::pause_file m_file;
    std::mutex m_mutex;  // guards the rest
    std::vector<covey::peer_id> m_daemons;
    std::condition_variable m_replied;
    bool m_is_suspended = false;
    job_state m_reported = job_state::running;
    std::uint64_t m_sequence = 0;
    std::size_t m_in_flight = 0;
};

/// Handles SIGTSTP: stops the job and this process, and returns the time taken once they run again. SIGTSTP and SIGCONT must be blocked
/// in all threads. `daemons` may be null.
std::chrono::steady_clock::duration suspend_job(const process_group& main, const std::function<void(int)>& signal_workers,
                                                pause_reporter* daemons, bool from_terminal);

/// True if the process or a descendant is stopped, such as a program under a debugger.
bool has_stopped_process(pid_t root);

}  // namespace peerd
