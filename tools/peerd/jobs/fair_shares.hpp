// The order in which the waiting jobs of several owners start, and their quotas. No I/O.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <set>

namespace peerd {

/// A record below this prefix is named by an owner, or by all_users for the users who have none.
inline constexpr const char* quotas_prefix = "quota/";

/// What the running jobs of one owner may reserve together. A process that reserves no CPU counts as one. Sent in calls.
struct quota {
    std::optional<std::uint32_t> cpus, gpus, memory_mib;

    bool is_unlimited() const noexcept { return !cpus && !gpus && !memory_mib; }
    /// Returns how many processes with these needs fit beside what is held.
    std::uint64_t room_for(const job_resources& needs, const job_resources& held) const;
    /// Returns a text such as "cpus=4, gpus=1".
    std::string text() const;
};
using quota_table = std::map<std::string, quota>;

std::string encode_quota(const quota& limits);
/// Takes the records below the prefix. One that cannot be read allows nothing.
quota_table decode_quotas(const record_map& records);
quota quota_of(const quota_table& quotas, const job_spec& spec);

/// What the scheduler remembers of a job that has ended.
struct ended_job {
    std::uint64_t version = 0;  ///< of its record
    std::string owner;
    job_phase phase = job_phase::failed;
    double node_seconds = 0;
    std::int64_t submitted_ms = 0, ended_ms = 0, last_start_ms = 0;
    std::optional<std::string> unfinished_tasks{};  ///< of an array
};
using ended_jobs = std::map<std::string, ended_job>;

/// `records`: all below ended_jobs_prefix. Only those that have changed are decoded.
void update_ended_jobs(ended_jobs& known, const record_map& records);
/// Returns the removals of each owner's oldest records.
std::vector<record_write> forget_oldest_jobs(const ended_jobs& known);

/// The order of one owner's jobs: by priority, then by age.
bool is_ahead_in_queue(const job_record* a, const job_record* b);

/// The next job is the one with the highest priority, and among those that of the owner who has used least. A user's priority above 0
/// counts only among that user's jobs.
///
/// Overdue jobs go before all those, the oldest first. A job is overdue if it is a day old, and neither it nor an older job of its owner has
/// started for a day. So nothing starves, and a long queue does not turn fair shares into the order of arrival.
class fair_queue {
public:
    /// `jobs`: the active ones.
    fair_queue(const std::vector<job_record>& jobs, const ended_jobs& ended, std::int64_t wall_ms);

    void push(job_record& job);
    /// Returns null if it is empty.
    job_record* pop();
    /// Counts a job that has just started. `nodes`: how much of a node it takes, as job_usage::node_seconds counts in each second.
    void charge(const job_record& job, double nodes);
    /// Returns what the running jobs of that job's owner have reserved.
    const job_resources& held_by_owner(const job_spec& spec) { return m_accounts[owner_of(spec)].held; }

private:
    struct account {
        double use = 0;
        job_resources held;
        std::set<job_record*, bool (*)(const job_record*, const job_record*)> waiting{is_ahead_in_queue};
        std::int64_t overdue_before_ms = INT64_MAX;                            // lowered by the jobs that have started lately
        std::map<std::pair<std::int64_t, std::string_view>, job_record*> old;  // those of `waiting` that are a day old, by age
    };
    job_record* pop_overdue();

    std::int64_t m_day_ago_ms;
    std::map<std::string, account> m_accounts;
};

}  // namespace peerd
