// The part of job_scheduler that chooses daemons for the processes of a job.
#pragma once

#include <peerd/jobs/job_scheduler.hpp>

namespace peerd {

/// What a daemon has left to give.
struct host_capacity {
    const host_report* host;
    job_resources free;
    std::vector<std::string> gpus;
    std::uint32_t peers = 0;
    bool is_autoscaled = is_autoscaled_daemon(host->labels);
    std::vector<const job_record*> kept_for{};  // waiting jobs that could run here
    std::size_t crowding = 0;                   // for the replica or rank that is being placed; it goes where this is lowest
    std::uint32_t allowed = UINT32_MAX;         // more of its processes would delay a waiting job

    bool fits(const job_spec& spec) const;
    /// Takes all that one peer needs, except GPUs. A daemon may have restarted with less than its jobs have.
    void take(const job_resources& needs);
    /// Fixed daemons come first, the least busy first. Autoscaled ones are filled one by one, so that others become idle.
    bool is_better_than(const host_capacity& other, const job_resources& needs) const;
};

/// Returns how many processes of the job fit, up to `limit`.
unsigned count_places(host_capacity host, const job_spec& spec, unsigned limit);
/// `hosts` are ordered by their ids.
void reserve_shares(std::vector<host_capacity>& hosts, const job_record& job);
/// Spreads the replicas of one build of an app over the daemons.
void note_crowding(std::vector<host_capacity>& hosts, const job_spec& replica, const std::vector<job_record>& jobs);

/// Returns the value of `job_history::left_storage` for a daemon. Its name alone would also match a daemon that has replaced it.
std::string name_default_storage(const std::string& name, daemon_id daemon);
/// Places a job on daemons with the same --storage, and on no others once it has started with one. A job that has used a daemon's default
/// storage returns to that daemon if it can. Returns no shares unless `job_spec::peers` fit. A range of ranks gets as many as fit.
std::vector<job_share> place_job(const std::vector<host_capacity>& hosts, const job_record& job);
std::uint32_t count_peers(const std::vector<job_share>& shares);

/// Notes a waiting job on the daemons on which it could run. Returns a job that is ahead of it on one of them, or null.
/// `idle`: some of `hosts`, in the same order and without their jobs.
const job_record* keep_hosts_for(const job_record& job, std::vector<host_capacity>& hosts, const std::vector<host_capacity>& idle);

/// Marks a replica that shares its daemon with another while a fixed daemon has none. An app that is changing, or whose starts have
/// failed on some daemon, stays as it is.
void mark_crowded_replicas(std::vector<job_record>& jobs, const std::vector<host_capacity>& hosts, std::int64_t wall_ms);

/// A job starts with all its peers, numbered without gaps, and with GPUs that no running job has.
void assert_valid_start(const job_record& job, const std::vector<job_share>& shares, const std::vector<job_record>& jobs);

}  // namespace peerd
