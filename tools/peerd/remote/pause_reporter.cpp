#include <peerd/remote/pause_reporter.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

pause_reporter::pause_reporter(covey::scope& calls, std::string job, std::vector<covey::peer_id> daemons, const job_pause& pause)
    : m_calls(calls), m_job(std::move(job)), m_file(pause.path()), m_daemons(std::move(daemons)) {
    m_calls.spawn(watch());
}

void pause_reporter::set_suspended(bool suspended) {
    std::unique_lock lock(m_mutex);
    m_is_suspended = suspended;
    lock.unlock();
    report_change();
    lock.lock();
    m_replied.wait_for(lock, std::chrono::seconds(2), [this] { return m_in_flight == 0; });
}

void pause_reporter::add(covey::peer_id daemon) {
    const std::lock_guard lock(m_mutex);
    m_daemons.push_back(daemon);
}

void pause_reporter::remove(covey::peer_id daemon) {
    const std::lock_guard lock(m_mutex);
    std::erase(m_daemons, daemon);
}

/// Polls, because only the debugger is notified of a breakpoint.
covey::task<void> pause_reporter::watch() {
    for (;;) {
        co_await covey::schedule_after(std::chrono::milliseconds(100));
        report_change();
    }
}

void pause_reporter::report_change() {
    std::unique_lock lock(m_mutex);
    const job_state state = m_is_suspended ? job_state::suspended : m_file.is_paused() ? job_state::main_stopped : job_state::running;
    if (std::exchange(m_reported, state) == state) return;
    const std::uint64_t sequence = ++m_sequence;
    m_in_flight += m_daemons.size();
    const std::vector<covey::peer_id> daemons = m_daemons;
    lock.unlock();
    for (const covey::peer_id daemon : daemons) m_calls.spawn(send(daemon, state, sequence));
}

covey::task<void> pause_reporter::send(covey::peer_id daemon, job_state state, std::uint64_t sequence) {
    try {
        co_await covey::remote(covey::on(daemon), set_job_state, m_job, state, sequence);
    } catch (const std::exception&) {
        // A daemon that loses its link ends its part of the job.
    }
    const std::lock_guard lock(m_mutex);
    --m_in_flight;
    m_replied.notify_all();
}

}  // namespace peerd
