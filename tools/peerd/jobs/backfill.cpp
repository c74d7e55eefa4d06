#include <peerd/jobs/backfill.hpp>

#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/launch/process_group.hpp>

#include <algorithm>
#include <tuple>

namespace peerd {

namespace {

constexpr std::size_t max_reservations = 128, max_reservations_of_owner = 32, max_alike_reservations = 4;
/// The only node in the plan of a quota.
constexpr daemon_id quota_node = 0;

/// A job that starts at `since_ms`, which may be past or to come.
job_span span_of(const job_spec& spec, std::int64_t since_ms, std::int64_t now_ms) {
    const auto as_ms = [](std::uint64_t seconds) { return static_cast<std::int64_t>(std::min<std::uint64_t>(seconds, UINT32_MAX)) * 1000; };
    const job_settings& settings = spec.settings;
    if (is_replica_id(spec.id)) return {since_ms, job_span::never, false};
    if (!settings.time_limit_s) return {since_ms, std::max(since_ms, now_ms + (now_ms - since_ms)) + 1, false};
    const std::int64_t longest_ms = as_ms(*settings.time_limit_s) + as_ms(settings.stop_grace_s.value_or(grace.count())) +
                                    (is_array(spec) || is_batch_id(spec.id) ? batch_time_ms : 0);
    return {since_ms, std::max(since_ms + longest_ms, now_ms + 1), true};
}

job_span span_of_running(const job_record& job, std::int64_t now_ms) {
    return who_stops(job).empty() ? span_of(job.spec, job.started_ms, now_ms) : job_span{job.started_ms, now_ms + 1, true};
}

job_resources needs_in_quota(const job_resources& needs) { return {std::max(needs.cpus, 1U), needs.gpus, needs.memory_mib, {}}; }

void book_hosts(capacity_plan& plan, const job_record& job, std::int64_t now_ms) {
    for (const job_share& share : job.shares)
        plan.book(share.daemon, needs_of_share(job.spec, share), share.count, span_of_running(job, now_ms));
}

void book_quota(capacity_plan& plan, const job_record& job, std::int64_t now_ms) {
    for (const job_share& share : job.shares)
        plan.book(quota_node, needs_in_quota(needs_of_share(job.spec, share)), share.count, span_of_running(job, now_ms));
}

bool need_the_same(const job_spec& a, const job_spec& b) {
    const auto kind = [](const job_spec& of) {
        return std::tie(of.peers, of.needs.cpus, of.needs.gpus, of.needs.memory_mib, of.needs.custom, of.where);
    };
    return kind(a) == kind(b);
}

}  // namespace

void backfill::add_waiting(const job_record& job, obstacle what, const std::function<bool(const host_capacity&)>& may_use) {
    std::vector<const job_record*>& own = m_waiting[owner_of(job.spec)];
    const auto is_alike = [&job](const job_record* other) { return need_the_same(other->spec, job.spec); };
    if (what.is_quota ? own.size() >= max_reservations_of_owner : m_waiting_for_hosts >= max_reservations) return;
    if (static_cast<std::size_t>(std::ranges::count_if(own, is_alike)) >= max_alike_reservations) return;
    own.push_back(&job);
    if (!what.is_quota) ++m_waiting_for_hosts;
    waiting_job& added = m_unplanned.emplace_back(waiting_job{&job, what, {}});
    for (const host_capacity& each : m_idle) {
        if (may_use(each)) added.hosts.push_back(each.host->daemon);
    }
}

void backfill::add_started(const job_record& job) {
    if (m_hosts) book_hosts(*m_hosts, job, m_wall_ms);
    if (const auto own = m_owners.find(owner_of(job.spec)); own != m_owners.end()) book_quota(own->second, job, m_wall_ms);
}

capacity_plan* backfill::plan_of_quota(const job_spec& spec) {
    const quota limits = quota_of(m_quotas, spec);
    if (limits.is_unlimited()) return nullptr;
    const auto [own, is_new] = m_owners.try_emplace(owner_of(spec), m_wall_ms);
    if (!is_new) return &own->second;
    own->second.add_node(
        quota_node, {limits.cpus.value_or(UINT32_MAX), limits.gpus.value_or(UINT32_MAX), limits.memory_mib.value_or(UINT32_MAX), {}}, {});
    for (const job_record& job : m_jobs) {
        if (job.phase == job_phase::running && owner_of(job.spec) == own->first) book_quota(own->second, job, m_wall_ms);
    }
    return &own->second;
}

void backfill::plan(const waiting_job& next) {
    const job_spec& spec = next.job->spec;
    const capacity_plan::request on_hosts{spec.needs, spec.peers, ranks_per_host_of(spec), next.hosts};
    const capacity_plan::request in_quota{needs_in_quota(spec.needs), spec.peers, 0, {quota_node}};
    const std::optional<capacity_plan::opening> opening = m_hosts->find_opening(on_hosts, false);
    if (!opening && !next.what.may_get_nodes) return;
    std::int64_t at_ms = opening ? opening->at_ms : m_wall_ms;
    if (capacity_plan* const own = plan_of_quota(spec)) {
        const std::optional<capacity_plan::opening> allowed = own->find_opening(in_quota, false);
        if (!allowed) return;
        at_ms = std::max(at_ms, allowed->at_ms);
        own->reserve(*next.job, in_quota, span_of(spec, at_ms, m_wall_ms));
    }
    if (!next.what.is_quota) m_hosts->reserve(*next.job, on_hosts, span_of(spec, at_ms, m_wall_ms));
}

void backfill::plan_waiting() {
    if (m_unplanned.empty()) return;
    if (!m_hosts) {
        m_hosts.emplace(m_wall_ms);
        for (const host_capacity& each : m_idle) {
            job_resources capacity = each.free;
            capacity.gpus = static_cast<std::uint32_t>(each.gpus.size());
            m_hosts->add_node(each.host->daemon, capacity, each.host->storage);
        }
        for (const job_record& job : m_jobs) {
            if (job.phase == job_phase::running) book_hosts(*m_hosts, job, m_wall_ms);
        }
    }
    for (const waiting_job& each : std::exchange(m_unplanned, {})) plan(each);
}

const job_record* backfill::limit_quota(const job_spec& spec, std::uint64_t& allowed) {
    if (!m_waiting.contains(owner_of(spec)) || quota_of(m_quotas, spec).is_unlimited()) return nullptr;
    plan_waiting();
    capacity_plan::places places{{quota_node, static_cast<std::uint32_t>(std::min<std::uint64_t>(allowed, rank_range_of(spec).max))}};
    const job_record* const ahead =
        plan_of_quota(spec)->limit(needs_in_quota(spec.needs), span_of(spec, m_wall_ms, m_wall_ms), false, places);
    allowed = places[quota_node];
    return ahead;
}

const job_record* backfill::limit_hosts(const job_spec& spec, std::vector<host_capacity>& open) {
    if (m_waiting_for_hosts == 0 || open.empty()) return nullptr;
    plan_waiting();
    const unsigned most = rank_range_of(spec).max;
    capacity_plan::places places;
    for (const host_capacity& each : open) places[each.host->daemon] = count_places(each, spec, most);
    const job_record* const ahead = m_hosts->limit(spec.needs, span_of(spec, m_wall_ms, m_wall_ms), most > 1, places);
    for (host_capacity& each : open) each.allowed = places[each.host->daemon];
    std::erase_if(open, [](const host_capacity& each) { return each.allowed == 0; });
    return ahead;
}

}  // namespace peerd
