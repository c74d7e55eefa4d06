// Passes the pauses of a job on to its other machines.
#pragma once

#include <peerd/hosting/deploy.hpp>
#include <peerd/launch/pause.hpp>

#include <covey/task/scope.hpp>

#include <condition_variable>
#include <mutex>

namespace peerd {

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

}  // namespace peerd
