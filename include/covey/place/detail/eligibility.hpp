// Works out which peers may run a call and which of them it prefers.
#pragma once

#include <covey/call/service.hpp>
#include <covey/core/hash.hpp>
#include <covey/place/detail/call_group.hpp>

namespace covey::detail {

/// How long a call is left to its preferred peers at most (delay scheduling).
inline constexpr duration max_preference_time = std::chrono::milliseconds(20);

/// Returns the members that may run a call.
inline std::vector<const member*> eligible_members(const resource_request& request, const mesh::view& view) {
    std::vector<const member*> eligible;
    for (const member& m : view.members) {
        if (call_service::is_in_reach(m, request.among) && request.suits(m)) eligible.push_back(&m);
    }
    return eligible;
}

/// Narrows `peers` by each hint in turn, unless that would leave none. Returns how long the preference holds.
inline duration apply_hints(std::vector<const member*>& peers, const placement_hints& hints, const mesh::view& view) {
    const std::size_t all = peers.size();
    prefer(peers, [&hints](const member* m) { return std::find(hints.failed.begin(), hints.failed.end(), m->id()) == hints.failed.end(); });
    if (const endpoint* const host = most_of(hints.near, view))
        prefer(peers, [host](const member* m) { return m->address().address == host->address; });
    const duration time = peers.size() != all ? max_preference_time : std::min(max_preference_time, hints.avoid_self);
    if (hints.avoid_self != duration::zero()) prefer(peers, [&view](const member* m) { return m != &view.members.front(); });
    return time;
}

inline std::uint64_t group_id(const call_group& group) {
    byte_buffer needs;
    group.request.needs.append_to(needs);
    std::uint64_t id = fnv1a(as_text(needs.view()));
    const auto add = [&id](std::uint64_t value) { id = hash_combine(id, value); };
    for (const resource_request::label& each : group.request.labels) {
        add(fnv1a(each.name));
        add(fnv1a(each.value) + (each.is_wanted ? 1 : 0));
    }
    for (const std::vector<peer_id>* peers : {&group.request.among, &group.preferred}) {
        add(peers->size());
        for (const peer_id each : *peers) add(each.value);
    }
    add(group.job);
    if (group.request.avoids_main) add(1);
    add(2 * static_cast<std::uint64_t>(group.rank) + (group.is_nested ? 1 : 0));
    return id | 1;
}

/// Returns the group of a call with a request or hints, or null if it has no constraint after all. `turn` selects the peer of a request
/// that is spread.
inline std::shared_ptr<call_group> make_group(const pending_call& call, const std::vector<const member*>& eligible, const mesh::view& view,
                                              std::uint64_t turn) {
    std::vector<const member*> preferred = eligible;
    duration preference_time = call.hints != nullptr ? apply_hints(preferred, *call.hints, view) : duration::zero();
    if (call.request != nullptr && call.request->spread && preferred.size() > 1) {
        preferred = {preferred[turn % preferred.size()]};
        preference_time = max_preference_time;
    }
    const bool has_preference = preferred.size() != eligible.size();
    if (call.request == nullptr && !has_preference) return nullptr;

    auto group = std::make_shared<call_group>();
    if (call.request != nullptr) group->request = *call.request;
    group->function = &call.function;
    group->rank = call.rank;
    group->job = call.context->job;
    group->is_nested = call.context->ancestry.holder() != 0;
    group->suits_self = !eligible.empty() && eligible.front() == &view.members.front();
    if (has_preference) {
        for (const member* m : preferred) group->preferred.push_back(m->id());
        group->preference_time = preference_time;
    }
    group->id = group_id(*group);
    return group;
}

}  // namespace covey::detail
