// Applies volumes/attachment_rules.hpp to the jobs and holds of one plan of the scheduler. No I/O.
#pragma once

#include <peerd/jobs/job_placement.hpp>
#include <peerd/volumes/attachment_records.hpp>
#include <peerd/volumes/attachment_rules.hpp>

namespace peerd {

/// The job_record::stopped_by of a replica that gives way.
inline constexpr const char* stopped_for_volume = "a writer that needs its volume";

/// Returns true if the job is queued until other writers have left.
inline bool waits_for_volume(const job_record& job) {
    return job.phase == job_phase::queued && job.spec.settings.progress.waits_for_volume_ms;
}

/// As place_job, but a replica stays on one daemon if it attaches volumes.
std::vector<job_share> place_writer(const std::vector<host_capacity>& hosts, const job_record& job);

class volume_queue {
public:
    /// What it needs to know of the daemons.
    struct cluster {
        const std::vector<host_capacity>* idle = nullptr;  ///< those that take jobs
        std::function<daemon_oracle::state(daemon_id)> state_of;
        std::function<bool(const job_record&, const host_capacity&)> may_use;
        std::function<bool(const job_record&)> is_preparing;
    };

    /// `stored`: the records below attachments_prefix. `expired`: the keys of the holds that nobody renews.
    volume_queue(const record_map& stored, const std::set<std::string>& expired, std::int64_t wall_ms);

    /// Call it for a start that has ended although one of its daemons may go on.
    void give_up(const job_record& job);
    /// Call it once the ended starts are known. It decides the holds, and refers to the jobs from now on.
    void begin(std::vector<job_record>& jobs, cluster daemons);

    enum class answer : std::uint8_t {
        may_start,   ///< if it finds room, on job_progress::attached_to if that is set
        lacks_room,  ///< the caller explains why
        held,        ///< it has its reason, or has failed
    };
    answer judge(job_record& job);
    /// Call it for a queued job that something else holds back.
    void withdraw(job_record& job);
    /// `queued`: the job itself, or its array.
    void add_started(job_record& job, job_record& queued);
    /// Returns a token that no fence refuses.
    std::uint64_t min_token() const noexcept { return m_min_token; }

    /// Marks the idle replicas for which others wait, and returns the changes of its own records.
    std::vector<record_write> finish();

private:
    claimant* add(job_record& job);
    claim_verdict decide(const claimant& next, const job_record* job);
    bool fits(const job_record& job, daemon_id daemon, const std::function<bool(const job_record&)>& stays) const;
    void decide_hold(volume_hold& hold, claimant& own);

    const record_map& m_stored;
    const std::int64_t m_wall_ms;
    std::map<std::string, std::optional<volume_hold>> m_holds;  // by key, as is the next
    std::map<std::string, std::vector<lost_writers>> m_lost;
    std::uint64_t m_min_token = 0;

    std::vector<job_record>* m_jobs = nullptr;
    cluster m_cluster;
    std::deque<claimant> m_claimants;
    std::map<const job_record*, claimant*> m_of_job;
    std::map<const claimant*, job_record*> m_job_of;
    std::set<job_record*> m_awaited;
};

}  // namespace peerd
