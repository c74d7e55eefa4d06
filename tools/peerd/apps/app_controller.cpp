#include <peerd/apps/app_controller.hpp>

#include <peerd/apps/replica_host.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/jobs/volume_queue.hpp>

#include <algorithm>

namespace peerd {

void app_controller::on_failure(daemon_id daemon, const replica_report& replica, time now) {
    m_policy.on_failure(replica.version, replica.rollout, replica.was_ready, replica.failure, now);
    if (replica.was_ready || replica.rollout != 0) return;
    m_avoided = daemon;
    m_avoided_until = now + std::chrono::seconds(30);
}

replica_policy::goal app_controller::goal_of(const app_definition& app) const {
    const auto& [build, options] = app.versions.front();
    const std::uint32_t max = m_home != 0 ? 1 : options.max;  // a local replica gives way to the first scheduled one
    const job_settings settings = decode_settings(options.extras);
    const bool may_have_state = options.max == 1 && writes_volumes(settings);
    return {app.version_id,
            std::min(options.min, max),
            max,
            options.concurrency,
            std::chrono::seconds(build.idle_s),
            std::chrono::seconds(build.ready_limit_s),
            app.is_plain(),
            may_have_state};
}

replica_policy::replica app_controller::replica_of(const job_record& job, const heard_reports& reports, time now) const {
    replica_policy::replica seen{job.spec.id, job.spec.settings.replica.version.value_or(0)};
    const job_resources& needs = job.spec.needs;
    seen.holds_resources = needs.cpus != 0 || needs.gpus != 0 || needs.memory_mib != 0 || !needs.custom.empty();
    if (!waits_for_volume(job)) seen.reason = job.reason;  // no replica of its own must make room for that
    seen.is_wanted = job.spec.settings.replica.is_wanted;
    if (kind_of_reason(job) == reason_kind::waits_for_node) seen.waits_for = replica_policy::obstacle::new_node;
    if (kind_of_reason(job) == reason_kind::fits_nowhere) seen.waits_for = replica_policy::obstacle::no_such_machine;
    if (!job.stopped_by.empty()) seen.state = replica_state::stopping;
    if (!job.stopped_by.empty() || job.phase != job_phase::running) return seen;
    seen.state = replica_state::starting;
    seen.daemon = job.shares[0].daemon;
    std::size_t intact_shares = 0;
    for (const job_share& share : job.shares) {
        const auto heard = reports.find(share.daemon);
        if (heard == reports.end()) continue;
        const bool is_recent = heard->second.is_recent(now), is_leaving = heard->second.report.is_leaving;
        for (const replica_report& each : heard->second.about(m_name).replicas) {
            if (each.id != job.spec.id || each.token != job.token) continue;
            if (each.has_main) {
                seen.state = is_recent ? std::min(each.state, replica_state::stopping) : replica_state::unhealthy;
                seen.is_leaving = is_leaving;
            }
            if (is_recent && !is_leaving && each.state < replica_state::stopping) ++intact_shares;
        }
    }
    seen.is_degraded = seen.state == replica_state::ready && (intact_shares < job.shares.size() || job.spec.settings.replica.is_crowded);
    return seen;
}

app_controller::changes app_controller::step(const app_entry& entry, const std::vector<job_record>& jobs, const heard_reports& reports,
                                             time now) {
    if (!entry.damage.empty()) return {};
    replica_policy::observation seen;
    if (entry.current) seen.current = goal_of(*entry.current);
    const app_definition* const next = entry.next();
    // A conclusion holds from now on, however long it takes to record it.
    if (next != nullptr && entry.rollout->id != m_concluded) {
        seen.next = goal_of(*next);
        seen.rollout = entry.rollout->id;
    } else if (next != nullptr && m_failure.empty()) {
        seen.current = goal_of(*next);
    }
    std::set<std::string> used;
    std::set<std::size_t> own;
    std::map<std::string, time> earlier = std::exchange(m_degraded_since, {});
    for (const job_record& job : jobs) {
        used.insert(job.spec.id);
        own.insert(seen.replicas.size());
        bool& is_degraded = seen.replicas.emplace_back(replica_of(job, reports, now)).is_degraded;
        if (!is_degraded) continue;
        const time since = m_degraded_since[job.spec.id] = earlier.try_emplace(job.spec.id, now).first->second;
        is_degraded = now - since >= std::chrono::seconds(5);  // the report on a worker may only be late
    }
    for (const auto& [daemon, heard] : reports) {
        if (!heard.is_recent(now)) continue;
        const app_report& report = heard.about(m_name);
        seen.load += report.load;
        if (report.requests != 0 && std::exchange(m_requests[daemon], report.requests) != report.requests)
            seen.had_requests = m_has_stepped;
        for (const replica_report& each : report.replicas) {
            if (each.state == replica_state::ended) continue;
            used.insert(each.id);
            if (!each.has_main || (m_home == 0 && !each.is_local)) continue;
            if (each.is_local && daemon == m_home) own.insert(seen.replicas.size());
            seen.replicas.push_back({each.id, each.version, each.state, daemon});
        }
    }
    m_has_stepped = true;

    const replica_policy::decision decided = m_policy.step(seen, now);
    if ((decided.commits || !decided.failure.empty()) && is_in_charge(m_home, entry.rollout->app)) {
        m_concluded = seen.rollout;
        m_failure = decided.failure;
    }
    changes made;
    const auto is_ready = [](const auto& each) { return each.state == replica_state::ready; };
    const auto is_blocked = [](const auto& each) { return each.state == replica_state::queued && !each.reason.empty(); };
    const bool has_blocked = std::any_of(seen.replicas.begin(), seen.replicas.end(), is_blocked);
    const bool lacks_room = has_blocked && std::none_of(seen.replicas.begin(), seen.replicas.end(), is_ready);
    const auto replaced_by = [&](const auto& each) { return has_blocked && each.holds_resources ? stopped_for_room : stopped_by_app; };
    const auto is_steady = [&](const auto& each) {
        return !seen.next && !lacks_room && seen.current && seen.current->version == each.version;
    };
    for (const std::size_t i : decided.stops) {
        const replica_policy::replica& each = seen.replicas[i];
        const bool is_surplus =
            is_steady(each) && (is_ready(each) || each.state == replica_state::unhealthy) && !each.is_leaving && !each.is_degraded;
        if (own.contains(i)) made.stops[each.id] = is_surplus ? stopped_by_scaling : replaced_by(each);
    }
    // A roll, a removal or an outage does not wait long for a replica that scaling has stopped earlier.
    for (std::size_t i = 0; i < jobs.size(); ++i) {
        const std::string& before = jobs[i].stopped_by;
        const bool may_change = before == stopped_by_app || (before == stopped_by_scaling && !is_steady(seen.replicas[i]));
        if (may_change && before != replaced_by(seen.replicas[i])) made.stops[jobs[i].spec.id] = replaced_by(seen.replicas[i]);
        const job_spec& spec = jobs[i].spec;
        const bool writes = writes_volumes(spec.settings);
        const setting spare = (spec.needs.gpus != 0 || writes) && decided.spare.contains(i) ? setting(decided.spare.at(i)) : std::nullopt;
        if (!before.empty() || made.stops.contains(spec.id)) continue;
        const bool is_scaled = writes && seen.current && seen.current->version == seen.replicas[i].version &&
                               (seen.current->min != 0 || seen.current->idle == time()) != spec.settings.replica.is_permanent;
        if (is_scaled) made.permanent[spec.id] = !spec.settings.replica.is_permanent;
        if (!is_scaled && spare != spec.settings.replica.spare) made.spare[spec.id] = spare;
    }
    // The lowest free slots are used again, which bounds the number of logs.
    const std::string stem = std::string(app_job_prefix) + m_name + (m_home != 0 ? ":local" : ":");
    std::size_t slot = 0;
    for (const std::uint64_t version : decided.starts) {
        const bool is_next = next != nullptr && next->version_id == version;
        const app_definition& app = is_next ? *next : *entry.current;
        if (!is_in_charge(m_home, app)) continue;
        while (used.contains(stem + std::to_string(slot))) ++slot;
        made.starts.push_back(replica_spec(stem + std::to_string(slot++), app, is_next ? seen.rollout : 0));
        if (now < m_avoided_until) made.starts.back().settings.replica.avoided_daemon = m_avoided;
    }
    return made;
}

std::optional<app_entry> app_controller::conclusion(const app_entry& entry) const {
    if (entry.next() == nullptr || entry.rollout->id != m_concluded) return std::nullopt;
    app_entry changed = entry;
    changed.rollout->failure = m_failure;
    if (m_failure.empty()) changed.current = std::exchange(changed.rollout, std::nullopt)->app;
    return changed;
}

}  // namespace peerd
