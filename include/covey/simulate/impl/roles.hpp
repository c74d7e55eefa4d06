// What the peers of a simulated job have to lose.
#pragma once

#include <covey/actor/detail/named_actor.hpp>
#include <covey/simulate/impl/job_cluster.hpp>

#include <algorithm>
#include <memory>
#include <vector>

namespace covey::sim::detail {

inline bool has_role(const job_cluster& cluster, const job_process& process, peer_role role) {
    if (role == peer_role::owner) {
        call_service& calls = process.calls();
        return calls.records().demand.has_actors.load() || covey::detail::objects::of(calls)->size() != 0;
    }
    for (const job_process& holder : cluster.processes) {
        if (!holder.runs()) continue;
        const covey::detail::names& named = *covey::detail::names::of(holder.calls());
        for (const auto& actor : named.all_here()) {
            const std::shared_ptr<const covey::detail::name_record> about = actor->record();
            const std::vector<peer_id>& ids = role == peer_role::voter ? about->plan.voters : about->keepers;
            if (std::ranges::find(ids, process.self->id()) != ids.end()) return true;
        }
    }
    return false;
}

inline bool has_work_or_state(const job_cluster& cluster, const job_process& process) {
    const auto has = [&](peer_role role) { return has_role(cluster, process, role); };
    return !process.running().empty() || has(peer_role::owner) || has(peer_role::replica) || has(peer_role::voter);
}

/// Returns one of the serving peers that have the role, or null. `choice` selects it.
inline const job_process* find_with_role(const job_cluster& cluster, peer_role role, std::uint64_t choice) {
    std::vector<const job_process*> found;
    for (const job_process& each : cluster.processes) {
        if (each.index != 0 && each.runs() && has_role(cluster, each, role)) found.push_back(&each);
    }
    return found.empty() ? nullptr : found[choice % found.size()];
}

}  // namespace covey::sim::detail
