// Lets a job pass those ahead of it in the queue if it does not delay them, on the daemons and within its owner's quota. No I/O.
//
// A job with a time limit is expected to reach it, a replica to run for ever, and any other job to run for as long again as it has.
#pragma once

#include <peerd/jobs/capacity_plan.hpp>
#include <peerd/jobs/job_placement.hpp>

namespace peerd {

/// For one pass through the queue. It plans only once a job fits while an earlier one waits.
class backfill {
public:
    struct obstacle {
        bool is_quota = false;       ///< then it holds back only its owner's jobs
        bool may_get_nodes = false;  ///< from the autoscaler, at any time
    };

    /// It refers to all of them. `idle`: the daemons that take jobs.
    backfill(const std::vector<host_capacity>& idle, const std::vector<job_record>& jobs, const quota_table& quotas, std::int64_t wall_ms)
        : m_idle(idle), m_jobs(jobs), m_quotas(quotas), m_wall_ms(wall_ms) {}

    /// Call it in the order of the queue. Only the first waiting jobs get reservations, and only a few that are alike.
    void add_waiting(const job_record& job, obstacle what, const std::function<bool(const host_capacity&)>& may_use);
    void add_started(const job_record& job);

    /// Both return the waiting job that makes them lower a number, or null. @{
    /// Lowers the number of its processes that its owner's quota allows.
    const job_record* limit_quota(const job_spec& spec, std::uint64_t& allowed);
    /// Lowers `host_capacity::allowed`, and removes the daemons that are left with none.
    const job_record* limit_hosts(const job_spec& spec, std::vector<host_capacity>& open);
    /// @}

private:
    struct waiting_job {
        const job_record* job;
        obstacle what;
        std::vector<daemon_id> hosts;
    };

    void plan_waiting();
    void plan(const waiting_job& next);
    /// Returns null without a quota.
    capacity_plan* plan_of_quota(const job_spec& spec);

    const std::vector<host_capacity>& m_idle;
    const std::vector<job_record>& m_jobs;
    const quota_table& m_quotas;
    const std::int64_t m_wall_ms;
    std::vector<waiting_job> m_unplanned;
    std::map<std::string, std::vector<const job_record*>> m_waiting;  // by owner
    std::size_t m_waiting_for_hosts = 0;
    std::optional<capacity_plan> m_hosts;
    std::map<std::string, capacity_plan> m_owners;
};

}  // namespace peerd
