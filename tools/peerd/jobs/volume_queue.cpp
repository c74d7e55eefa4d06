#include <peerd/jobs/volume_queue.hpp>

#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/volume_mounts.hpp>

#include <algorithm>

namespace peerd {

namespace {

claimant claimant_of(const job_record& job) {
    const job_spec& spec = job.spec;
    const replica_settings& replica = spec.settings.replica;
    const bool is_replica = is_replica_id(spec.id);
    claimant own{{}, owner_in(spec.id), {}, array_of_batch(spec.id), spec.settings.ancestors};
    if (is_replica) own.service = app_of_replica(spec.id);
    own.name = is_replica ? "app " + without_owner(own.service) : "job " + without_owner(own.job);
    for (volume_mount& each : mounts_of(spec)) {
        if (!each.is_read_only()) own.claims.push_back({std::move(each.name), std::move(each.folder), each.mode});
    }
    own.is_running = job.phase == job_phase::running && !is_array(spec);
    own.may_spread = !is_replica && rank_range_of(spec).max > 1;
    if (may_grow(spec) || (own.is_running && spec.settings.progress.is_spread)) spread_claims(own);
    if (own.is_running) own.daemon = job.shares.at(0).daemon;
    if (!own.is_running) own.waiting_since = spec.settings.progress.waits_for_volume_ms;
    own.is_stopping = !who_stops(job).empty();
    own.build = replica.version.value_or(0);
    own.submitted_ms = job.submitted_ms;
    own.is_permanent = replica.is_permanent;
    own.is_sole = replica.is_sole;
    own.is_on_trial = replica.rollout.value_or(0) != 0;
    return own;
}

std::string describe_verdict(const claimant& own, const claim_verdict& verdict) {
    return "the volume " + (owner_in(verdict.volume) == own.owner ? without_owner(verdict.volume) : verdict.volume) + ", " + verdict.reason;
}

}  // namespace

std::vector<job_share> place_writer(const std::vector<host_capacity>& hosts, const job_record& job) {
    std::vector<job_share> shares = place_job(hosts, job);
    if (shares.size() < 2 || !is_replica_id(job.spec.id) || !attaches_volumes(job.spec.settings)) return shares;
    shares.clear();
    for (std::size_t i = 0; i < hosts.size() && shares.empty(); ++i) shares = place_job({hosts[i]}, job);
    return shares;
}

volume_queue::volume_queue(const record_map& stored, const std::set<std::string>& expired, std::int64_t wall_ms)
    : m_stored(stored), m_wall_ms(wall_ms) {
    for (const auto& [key, each] : stored) {
        try {
            if (key.starts_with(volume_holds_prefix)) {
                m_holds[key] = expired.contains(key) ? std::nullopt : std::optional(decode_volume_hold(each.value));
                continue;
            }
            const std::vector<lost_writers> lost = decode_lost_writers(each.value);
            for (const lost_writers& one : lost) m_min_token = std::max(m_min_token, one.token + 1);
            m_lost[key] = lost;
        } catch (const std::exception&) {
            // A start that needs it reports that.
        }
    }
}

void volume_queue::give_up(const job_record& job) {
    claimant own = claimant_of(job);
    if (job.spec.settings.progress.is_spread) spread_claims(own);
    for (const volume_claim& each : own.claims) {
        add_lost_writers(m_lost[lost_writers_prefix + each.volume], {each.folder, each.mode == mount_mode::shared, job.token});
        m_min_token = std::max(m_min_token, job.token + 1);
    }
}

claimant* volume_queue::add(job_record& job) {
    claimant* const added = &m_claimants.emplace_back(claimant_of(job));
    added->is_preparing = added->is_running && m_cluster.is_preparing(job);
    m_job_of[added] = &job;
    return m_of_job[&job] = added;
}

void volume_queue::begin(std::vector<job_record>& jobs, cluster daemons) {
    m_jobs = &jobs;
    m_cluster = std::move(daemons);
    for (job_record& job : jobs) {
        if (!job.stopped_by.empty() || job.spec.settings.progress.withdrawn) job.spec.settings.progress.waits_for_volume_ms.reset();
        if (!job.has_ended() && writes_volumes(job.spec.settings)) add(job);
    }
    std::vector<std::pair<volume_hold*, claimant*>> waiting;
    for (auto& [key, hold] : m_holds) {
        if (!hold || hold->is_refused) continue;
        claimant& own = m_claimants.emplace_back(claimant{hold->name, hold->owner, {{hold->volume, hold->folder, mount_mode::exclusive}}});
        own.is_running = hold->is_granted;
        if (hold->waiting_since_ms != 0) own.waiting_since = hold->waiting_since_ms;
        for (const job_record& job : jobs) {
            if (job.spec.id == hold->parent) (own.ancestors = job.spec.settings.ancestors).push_back(hold->parent);
        }
        if (!hold->is_granted) waiting.emplace_back(&*hold, &own);
    }
    for (const auto& [hold, own] : waiting) decide_hold(*hold, *own);
}

bool volume_queue::fits(const job_record& job, daemon_id daemon, const std::function<bool(const job_record&)>& stays) const {
    std::vector<host_capacity> hosts = *m_cluster.idle;
    std::erase_if(hosts, [daemon](const host_capacity& each) { return daemon != 0 && each.host->daemon != daemon; });
    for (std::size_t i = 0; stays && i < m_jobs->size(); ++i) {
        if (const job_record& each = (*m_jobs)[i]; each.phase == job_phase::running && stays(each)) reserve_shares(hosts, each);
    }
    std::erase_if(hosts, [&](const host_capacity& each) { return !m_cluster.may_use(job, each); });
    return !place_writer(hosts, job).empty();
}

/// `job` is null for a hold, which needs no room.
claim_verdict volume_queue::decide(const claimant& next, const job_record* job) {
    const auto is = [this](const job_record& other, const daemon_oracle::filter& wanted) {
        const auto found = m_of_job.find(&other);
        return found != m_of_job.end() && wanted(*found->second);
    };
    // A daemon that has refused its start may take it after a pause.
    const bool is_untied = job == nullptr || !job->spec.settings.progress.refused_at_ms.empty();
    const daemon_oracle oracle{m_cluster.state_of,
                               [&](daemon_id daemon, const daemon_oracle::filter& stays) {
                                   return is_untied || fits(*job, daemon, [&](const job_record& other) { return is(other, stays); });
                               },
                               [&](daemon_id daemon, const daemon_oracle::filter& leaves) {
                                   return job == nullptr || fits(*job, daemon, [&](const job_record& other) { return !is(other, leaves); });
                               }};
    claim_verdict verdict = judge_claims(next, m_claimants, oracle);
    for (const claimant* const each : verdict.stopped) {
        job_record* const replica = m_job_of.at(each);
        replica->stopped_by = stopped_for_volume;
        m_of_job.at(replica)->is_stopping = true;
    }
    return verdict;
}

void volume_queue::decide_hold(volume_hold& hold, claimant& own) {
    const claim_verdict verdict = decide(own, nullptr);
    own.is_running = hold.is_granted = verdict.what == claim_verdict::kind::start;
    hold.is_refused = verdict.what == claim_verdict::kind::refuse;
    hold.reason = hold.is_granted ? "" : describe_verdict(own, verdict);
    if (hold.waiting_since_ms == 0) own.waiting_since = hold.waiting_since_ms = static_cast<std::uint64_t>(m_wall_ms);
}

void volume_queue::withdraw(job_record& job) {
    job.spec.settings.progress.waits_for_volume_ms.reset();
    job.spec.settings.progress.attached_to.reset();
    if (const auto found = m_of_job.find(&job); found != m_of_job.end()) found->second->waiting_since.reset();
}

volume_queue::answer volume_queue::judge(job_record& job) {
    const auto found = m_of_job.find(&job);
    if (found == m_of_job.end()) return answer::may_start;
    claimant& own = *found->second;
    job_progress& progress = job.spec.settings.progress;
    progress.attached_to.reset();
    if (!fits(job, 0, {})) {
        withdraw(job);
        return answer::lacks_room;
    }
    const claim_verdict verdict = decide(own, &job);
    using kind = claim_verdict::kind;
    if (verdict.what == kind::wait || (verdict.daemon != 0 && !fits(job, verdict.daemon, [](const job_record&) { return true; }))) {
        for (const claimant* const each : verdict.awaited) m_awaited.insert(m_job_of.at(each));
    }
    if (verdict.what == kind::wait) {
        if (!own.waiting_since) own.waiting_since = progress.waits_for_volume_ms = static_cast<std::uint64_t>(m_wall_ms);
        job.reason = make_reason(reason_kind::held, "by " + describe_verdict(own, verdict));
        return answer::held;
    }
    withdraw(job);
    if (verdict.daemon != 0) progress.attached_to = verdict.daemon;
    progress.is_spread = verdict.is_spread;
    if (verdict.what != kind::refuse) return verdict.what == kind::start ? answer::may_start : answer::lacks_room;
    // The controller of a replica gives its deployment up.
    job.reason = make_reason(reason_kind::fits_nowhere, "it with " + describe_verdict(own, verdict));
    if (is_array(job.spec)) progress.withdrawn = job.reason;
    if (!is_array(job.spec) && own.service.empty()) finish_job(job, job_phase::failed, 1, job.reason, m_wall_ms);
    return answer::held;
}

void volume_queue::add_started(job_record& job, job_record& queued) {
    if (!m_of_job.contains(&queued)) return;
    job.spec.settings.progress.is_spread = queued.spec.settings.progress.is_spread || job.shares.size() > 1 || may_grow(job.spec);
    withdraw(queued);
    claimant& own = &job == &queued ? (*m_of_job.at(&job) = claimant_of(job)) : *add(job);
    own.is_preparing = true;
}

std::vector<record_write> volume_queue::finish() {
    for (job_record* const each : m_awaited) each->spec.settings.replica.is_wanted |= each->spec.settings.replica.spare.has_value();
    std::vector<record_write> writes;
    const auto write = [&](const std::string& key, std::optional<std::string> value) {
        const auto found = m_stored.find(key);
        const record before = found != m_stored.end() ? found->second : record();
        if (value != before.value) writes.push_back({key, before.version, std::move(value)});
    };
    for (const auto& [key, hold] : m_holds) write(key, hold ? std::optional(encode_volume_hold(*hold)) : std::nullopt);
    for (const auto& [key, lost] : m_lost) write(key, encode_lost_writers(lost));
    return writes;
}

}  // namespace peerd
