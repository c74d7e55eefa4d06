// Decides where submitted jobs run, without I/O. The leader of the record store has one scheduler for each of its terms.
//
// A daemon holds a lease on its jobs from the moment that it sends a report, if the answer comes from a confirmed read of the records.
// It kills them when the lease expires. The scheduler waits a quarter longer, from when it last heard the daemon or became the leader.
#pragma once

#include <peerd/hosting/host_loan.hpp>
#include <peerd/jobs/cluster_load.hpp>
#include <peerd/jobs/fair_shares.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/launch/restart_policy.hpp>

#include <chrono>
#include <cstdlib>
#include <functional>
#include <utility>

namespace peerd {

/// One start of a job on one daemon.
struct attempt_report {
    enum class outcome : std::uint8_t { running, exited, lost, cannot_start };

    std::string id;
    std::uint64_t token = 0;
    outcome state = outcome::running;
    std::int32_t exit_code = 0;
    std::string reason;
    std::string main_address;  ///< these two are for the daemons of the workers, and are never stored
    std::string key;
    bool has_journal = false;  ///< in the default storage of its daemon

    /// With `lost`: a fault of the machine kept the job from starting.
    static constexpr std::int32_t refused_exit_code = -1;
    bool is_refused() const noexcept { return state == outcome::lost && exit_code == refused_exit_code; }

    /// While it is `running`: its `reason` until its processes have started.
    static constexpr const char* preparing = "preparing";

    // A batch has no workers, so its `key` holds the exit codes of its tasks.

    /// A share of ranks sets `exit_code` and `reason` as soon as one has failed, while the others still run. Ranks have no key, so that
    /// member holds the time, in microseconds since 1970. Without a failure of its own it is the maximum. @{
    void set_failure_time(std::int64_t at_us) { key = std::to_string(at_us); }
    std::int64_t failure_time() const { return key.empty() ? INT64_MAX : std::atoll(key.c_str()); }
    /// @}
};

struct host_report {
    daemon_id daemon = 0;
    std::uint64_t boot = 0;
    std::string name;
    std::uint32_t lease_ms = 0;
    bool is_closing = false;
    job_resources capacity;
    std::vector<std::string> gpus;
    std::map<std::string, std::string> labels;
    std::vector<attempt_report> attempts;
    std::string storage = {};  ///< its --storage; empty: the default, which no other daemon has
    bool has_fault = false;    ///< it gets no jobs then
    bool confines = false;     ///< it can confine the jobs of users
    host_loan lent{};          ///< to jobs of `peerd run`
};

/// What a daemon tells the scheduler several times a second, while there is anything.
struct host_activity {
    daemon_id daemon = 0;
    bool has_processes = false;                       ///< also those of `peerd run`
    std::map<std::string, covey::job_demand> demand;  ///< of the jobs whose main peer it runs
};

/// What the scheduler reads from the autoscaler's record.
struct autoscaler_wishes {
    std::vector<covey::node_type> types;
    std::set<std::string> refused;   ///< names of types
    std::set<std::string> cordoned;  ///< names of daemons that get no more jobs
};

struct job_assignment {
    job_spec spec;
    std::uint64_t token = 0;
    job_share share;
    std::string stopped_by;
    std::string main_address;  ///< empty: the main peer does not listen yet
    std::string key;
};

struct host_capacity;
class volume_queue;

class job_scheduler {
public:
    using time = std::chrono::milliseconds;

    /// `node_storage`: the --storage of the leader, which autoscaled nodes get too.
    explicit job_scheduler(time now, std::string node_storage = {}) : m_since(now), m_node_storage(std::move(node_storage)) {}

    /// Call it before the read that answers the report, and not between `plan` and the execution of its writes.
    void hear(host_report report, time now);
    /// `active`: the records of the active jobs.
    std::vector<job_assignment> assignments(daemon_id daemon, const record_map& active) const;

    /// Returns an empty text until the main peer listens, or rank 0 has a port.
    std::string main_address(const job_record& job) const;

    struct decision {
        std::vector<record_write> writes;  ///< to be executed as one request, in this scheduler's term only
        bool has_ended_jobs = false;
    };
    /// `wall_ms` counts from 1970, and may jump.
    decision plan(const record_map& active, time now, std::int64_t wall_ms) const;

    /// Call them before `plan`; the last only if a job may have ended since its last call. @{
    void see_quotas(const record_map& records) { m_quotas = decode_quotas(records); }
    void see_attachments(record_map records, time now);
    void see_ended_jobs(const record_map& records) { update_ended_jobs(m_ended, records); }
    /// @}
    const ended_jobs& ended() const noexcept { return m_ended; }

    void hear(host_activity activity, time now);
    /// Call it before `plan` and `load`, with the version of the autoscaler's record. `read` is called if that has changed.
    void see_autoscaler(std::uint64_t version, const std::function<autoscaler_wishes()>& read, time now);
    /// Returns nothing until the daemons have had time to report. Do not call it between `plan` and the execution of its writes.
    std::optional<cluster_load> load(const record_map& active, const std::vector<covey::node_type>& types, time now) const;

private:
    struct host {
        host_report report;
        time heard;
        host_activity activity{};
        time activity_until{};
    };
    /// A new leader needs so long to hear all daemons.
    static constexpr time first_reports_time{1500};

    const attempt_report* attempt_on(daemon_id daemon, const job_record& job) const;
    std::string why_lost(const job_record& job, const job_share& share, time now) const;
    bool will_never_start(const job_record& job, const job_share& share) const;
    void follow_ranks(job_record& job, time now, std::int64_t wall_ms) const;
    void follow(job_record& job, time now, std::int64_t wall_ms) const;
    bool follow_refusals(job_record& job, std::int64_t wall_ms) const;
    void explain_slow_start(job_record& job, std::int64_t wall_ms) const;
    void follow_arrays(std::vector<job_record>& jobs, std::int64_t wall_ms) const;
    void release_held_tasks(job_record& array, const std::vector<job_record>& jobs) const;
    void follow_awaited(std::vector<job_record>& jobs, std::int64_t wall_ms) const;

    // In job_scheduler_queue.cpp.
    struct placement_round;
    static host_capacity capacity_beside_loans(const host& daemon);
    bool would_fit_faulty_daemon(const job_spec& spec) const;
    bool may_use(const job_record& job, const host_capacity& daemon) const;
    bool is_blocked_by_apps(const job_spec& spec, placement_round& round) const;
    bool is_blocked_by_parents(const job_record& job, placement_round& round) const;
    void hold_back_others(const job_record& job, bool is_held_by_quota, placement_round& round) const;
    std::vector<job_share> place(job_record& job, placement_round& round) const;
    std::string explain_wait(const job_record& job, const job_record* ahead, placement_round& round) const;
    void start(job_record& job, std::vector<job_share> shares, placement_round& round) const;
    /// May add batches, for which `jobs` must have the capacity.
    void start_queued(std::vector<job_record>& jobs, volume_queue& volumes, time now, std::int64_t wall_ms) const;

    // In job_scheduler_scaling.cpp.
    static bool is_answering(const host& daemon, time now);
    bool takes_jobs(const host& daemon, time now) const;
    /// Returns true if the job would fit with all daemons idle and all node types at their maximum.
    bool could_ever_run(const job_spec& spec, const std::vector<covey::node_type>& types, time now) const;
    /// Likewise with the present node types, and only with what is free in `loads`.
    bool could_run_beside(const job_spec& spec, const std::map<daemon_id, host_load>& loads, time now) const;
    /// Returns the node types that could run one of its peers, for people.
    std::string types_for(const job_record& job) const;
    std::vector<covey::node_type> growth_types(const job_record& job) const;
    std::map<daemon_id, host_load> host_loads(const std::vector<job_record>& jobs, time now) const;
    job_need need_of_running(const job_record& job, time now) const;
    std::vector<job_need> needs_of(const std::vector<job_record>& jobs, const std::vector<covey::node_type>& types, time now) const;
    void remove_ended_workers(job_record& job, time now) const;
    void add_extra_workers(std::vector<job_record>& jobs, time now) const;
    void meter(job_record& job, time now, std::int64_t wall_ms) const;

    time m_since;
    std::string m_node_storage;
    std::map<daemon_id, host> m_hosts;
    quota_table m_quotas;
    ended_jobs m_ended;
    /// The tokens of the starts of this term that their first daemon has not been told of, by id. Those cannot have begun.
    mutable std::map<std::string, std::uint64_t> m_untold;
    record_map m_attachments;
    std::map<std::string, std::pair<std::uint64_t, time>> m_renewals;  // of each hold, and since when it has that number
    autoscaler_wishes m_wishes;
    std::uint64_t m_wishes_version = 0;
    time m_wishes_until{};
};

/// Returns false if the job is tied to another --storage, because it has started with one or is running.
bool may_use_storage(const job_record& job, const std::string& storage);

/// Returns who wants the processes of a running job to end, which may be the scheduler, or an empty text.
std::string who_stops(const job_record& job);

/// Decodes job records, and skips those that this build cannot read.
std::vector<job_record> decode_jobs(const record_map& records);

}  // namespace peerd
