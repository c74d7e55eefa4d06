// Runs the scheduler on the daemon that leads the record store.
#pragma once

#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>

namespace peerd {

/// Thread-safe.
class job_leader {
public:
    using visitor = std::function<void(job_scheduler&)>;

    /// `storage`: this daemon's --storage. `before_plan` may block.
    job_leader(record_store& records, std::string storage, visitor before_plan)
        : m_records(records), m_storage(std::move(storage)), m_before_plan(std::move(before_plan)) {}

    /// Plans and records the result, if this daemon leads. Call it periodically, and when `has_news` is set.
    covey::task<void> schedule();
    covey::event& has_news() noexcept { return m_has_news; }
    /// Takes a daemon's report. Returns nothing unless this daemon is confirmed as the leader.
    covey::task<std::optional<std::vector<job_assignment>>> answer(host_report report);
    /// Calls `use`, which may block, between two plans if this daemon leads.
    covey::task<void> with_scheduler(const visitor& use);
    /// It does not lead from now on.
    covey::task<void> close();

private:
    bool lead();
    void wake(covey::peer_id daemon);
    void wake_hosts(const std::vector<job_record>& jobs);
    covey::task<void> forget_old_jobs();

    record_store& m_records;
    const std::string m_storage;
    const visitor m_before_plan;
    covey::event m_has_news;
    covey::async_mutex m_scheduling;  // guards the rest
    std::optional<job_scheduler> m_scheduler;
    std::uint64_t m_term = 0;
    bool m_is_closed = false;
    bool m_may_have_ended_jobs = true;               // of which the scheduler does not know
    std::map<std::string, std::string> m_announced;  // what the hosts of each job were last woken for
};

/// A remote function for daemons; see job_leader::answer.
covey::task<std::optional<std::vector<job_assignment>>> report_to_scheduler(covey::context& ctx, host_report report);

}  // namespace peerd
