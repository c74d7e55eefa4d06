#include <peerd/jobs/idle_replicas.hpp>

#include <algorithm>
#include <tuple>

namespace peerd {

namespace {

/// What the daemons have left, and what each owner holds, beside some jobs.
struct occupancy {
    std::vector<host_capacity> hosts;
    fair_queue owners{{}, {}, 0};

    void add(const job_record& job) {
        reserve_shares(hosts, job);
        owners.charge(job, 0);
    }
};

class replica_chooser {
public:
    replica_chooser(std::vector<job_record>& jobs, const std::vector<host_capacity>& idle, const quota_table& quotas,
                    const daemon_filter& may_use)
        : m_idle(idle), m_quotas(quotas), m_may_use(may_use), m_staying{idle} {
        for (job_record& job : jobs) {
            const bool is_leaving = is_replica_id(job.spec.id) && !who_stops(job).empty();
            if (job.phase != job_phase::running || is_leaving) continue;
            is_replica_id(job.spec.id) && job.spec.settings.replica.spare ? m_spare.push_back(&job) : m_staying.add(job);
        }
    }

    void make_room_for(const job_record& job) {
        std::set<const job_record*> leaving;
        if (place(job, leaving).empty()) leaving = candidates_for(job);
        job_record started = job;
        started.shares = place(job, leaving);
        if (started.shares.empty()) return;
        for (const job_record* const each : m_spare) {
            if (leaving.erase(each) != 0 && place(job, leaving).empty()) leaving.insert(each);
        }
        started.shares = place(job, leaving);
        m_staying.add(started);
        for (job_record* const each : m_spare) {
            if (!leaving.contains(each)) continue;
            each->spec.settings.replica.is_wanted = true;
            ++m_taken[app_of_replica(each->spec.id)];
        }
        std::erase_if(m_spare, [&leaving](const job_record* each) { return leaving.contains(each); });
    }

private:
    /// Returns as many of each app as it can spare, first those on daemons that suit the job. Others only count against a quota.
    std::set<const job_record*> candidates_for(const job_record& job) const {
        std::set<daemon_id> suitable;
        for (const host_capacity& each : m_idle) {
            if (m_may_use(job, each)) suitable.insert(each.host->daemon);
        }
        std::vector<job_record*> ordered = m_spare;
        const auto rank = [&](const job_record* each) {
            return std::tuple(!suitable.contains(each->shares[0].daemon), each->shares[0].daemon, each);
        };
        std::sort(ordered.begin(), ordered.end(), [&](const job_record* a, const job_record* b) { return rank(a) < rank(b); });
        std::set<const job_record*> found;
        std::map<std::string_view, std::uint64_t> taken = m_taken;
        for (const job_record* const each : ordered) {
            if (taken[app_of_replica(each->spec.id)]++ < each->spec.settings.replica.spare.value_or(0)) found.insert(each);
        }
        return found;
    }

    std::vector<job_share> place(const job_record& job, const std::set<const job_record*>& leaving) const {
        occupancy then = m_staying;
        for (const job_record* const each : m_spare) {
            if (!leaving.contains(each)) then.add(*each);
        }
        if (quota_of(m_quotas, job.spec).room_for(job.spec.needs, then.owners.held_by_owner(job.spec)) < job.spec.peers) return {};
        std::erase_if(then.hosts, [&](const host_capacity& each) { return !m_may_use(job, each); });
        return place_job(then.hosts, job);
    }

    const std::vector<host_capacity>& m_idle;
    const quota_table& m_quotas;
    const daemon_filter& m_may_use;
    occupancy m_staying;
    std::vector<job_record*> m_spare;
    std::map<std::string_view, std::uint64_t> m_taken;  // by app
};

}  // namespace

void mark_wanted_replicas(std::vector<job_record>& jobs, const std::vector<const job_record*>& waiting,
                          const std::vector<host_capacity>& idle, const quota_table& quotas, const daemon_filter& may_use) {
    constexpr std::size_t max_jobs_of_owner = 16;  // in one round
    bool has_spare = false;
    for (job_record& job : jobs) {
        job.spec.settings.replica.is_wanted = false;
        has_spare = has_spare || (job.phase == job_phase::running && is_replica_id(job.spec.id) && job.spec.settings.replica.spare);
    }
    if (!has_spare || waiting.empty()) return;
    replica_chooser chooser(jobs, idle, quotas, may_use);
    std::map<std::string, std::size_t> tried;
    for (const job_record* const job : waiting) {
        if (job->spec.needs.gpus == 0 || job->spec.settings.replica.spare || kind_of_reason(*job) == reason_kind::fits_nowhere) continue;
        if (tried[owner_of(job->spec)]++ < max_jobs_of_owner) chooser.make_room_for(*job);
    }
}

}  // namespace peerd
