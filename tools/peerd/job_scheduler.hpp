// Decides where submitted jobs run, without I/O. The leader of the record store has one scheduler for each of its terms.
//
// A daemon holds a lease on its jobs from the moment that it sends a report, if the answer comes from a confirmed read of the records.
// It kills them when the lease expires. The scheduler waits a quarter longer, from when it last heard the daemon or became the leader.
#pragma once

#include <peerd/job_record.hpp>

#include <chrono>

namespace peerd {

/// One start of a job on one daemon.
struct attempt_report {
    /// Values are part of the wire format: never renumber.
    enum class outcome : std::uint8_t { running, exited, lost, cannot_start };

    std::string id;
    std::uint64_t token = 0;
    outcome state = outcome::running;
    std::int32_t exit_code = 0;
    std::string reason;
    std::string main_address;  ///< these two are for the daemons of the workers, and are never stored
    std::string key;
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
};

struct job_assignment {
    job_spec spec;
    std::uint64_t token = 0;
    job_share share;
    std::string stopped_by;
    std::string main_address;  ///< empty: the main peer does not listen yet
    std::string key;
};

class job_scheduler {
public:
    using time = std::chrono::milliseconds;

    explicit job_scheduler(time now) : m_since(now) {}

    /// Call it before the read that answers the report, and not between `plan` and the execution of its writes.
    void hear(host_report report, time now);
    /// `active`: the records of the active jobs.
    std::vector<job_assignment> assignments(daemon_id daemon, const record_map& active) const;

    /// Returns an empty text until the main peer listens.
    std::string main_address(const job_record& job) const;

    struct decision {
        std::vector<record_write> writes;  ///< to be executed as one request, in this scheduler's term only
        bool has_ended_jobs = false;
    };
    /// `wall_ms` counts from 1970, and may jump.
    decision plan(const record_map& active, time now, std::int64_t wall_ms) const;

private:
    struct host {
        host_report report;
        time heard;
    };
    const attempt_report* attempt_on(daemon_id daemon, const job_record& job) const;
    std::string why_lost(const job_record& job, time now) const;
    void follow(job_record& job, time now, std::int64_t wall_ms) const;
    void start_queued(std::vector<job_record>& jobs, time now, std::int64_t wall_ms) const;

    time m_since;
    std::map<daemon_id, host> m_hosts;
};

/// Decodes job records, and skips those that this build cannot read.
std::vector<job_record> decode_jobs(const record_map& records);

}  // namespace peerd
