#pragma once

#include <covey/actor/detail/mesh_call.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <utility>
#include <vector>

namespace covey::detail {

COVEY_INLINE task<void> mesh_call::run(const std::vector<actor_handle>* members, const call_options* options,
                                       std::vector<std::size_t>* order) {
    const task_context& caller = co_await get_context();
    const mesh_terms terms = mesh_terms_of(*options, caller);
    const peer_id self = calls_of(caller).self();
    std::vector<object_id> ids;
    ids.reserve(members->size());
    for (const actor_handle& member : *members) {
        // A named actor may have moved, and its handle follows it.
        const bool is_routed = member && member.named == nullptr && member.where() != self;
        ids.push_back(is_routed ? id_of(*member.as_object()) : object_id{});
    }
    mesh_plan plan = plan_mesh_call(ids);
    std::vector<actor_handle> direct;
    direct.reserve(plan.by_handle);
    for (std::size_t i = 0; i < plan.by_handle; ++i) direct.push_back((*members)[plan.order[i]]);
    *order = std::move(plan.order);
    co_await call_all(std::move(direct), plan.stops, &terms);
}

COVEY_INLINE task<void> mesh_call::serve(const mesh_route* route, const std::type_info* actor_type) {
    task_context inner = co_await get_context();
    const mesh_terms terms = mesh_terms_of(*route, inner);
    std::vector<actor_handle> direct;
    for (auto& member : find_members_here(calls_of(inner), route->here, *actor_type)) direct.emplace_back(std::move(member));
    const actor_turn before{.outer = nullptr, .actor = nullptr, .number = 0, .before = &route->before};
    inner.turn = &before;
    task<void> running = call_all(std::move(direct), route->beyond, &terms);
    co_await with_context(running, inner);
}

COVEY_INLINE void mesh_call::check_answers(std::size_t received, std::size_t expected, peer_id sender) {
    if (received != expected) throw error(errc::bad_message, "a peer replied for the wrong members of an actor mesh", sender);
}

COVEY_INLINE task<void> mesh_call::call_all(std::vector<actor_handle> direct, std::span<const mesh_stop> stops, const mesh_terms* terms) {
    expect(direct.size() + actors_at(stops));
    std::vector<task<void>> calls;
    if (!stops.empty()) calls.push_back(forward(stops, terms, direct.size()));
    for (std::size_t i = 0; i < direct.size(); ++i) {
        if (direct[i]) {
            calls.push_back(try_member(&direct[i], terms, i));
        } else {
            fail(i, no_such_member());
        }
    }
    co_await when_all(std::move(calls));
}

COVEY_INLINE task<void> mesh_call::try_member(const actor_handle* member, const mesh_terms* terms, std::size_t answer) {
    const task_context& caller = co_await get_context();
    try {
        co_await call_member(member, &terms->options, answer);
    } catch (...) {
        fail(answer, caught_member_failure(member->where()));
    }
    if (caller.stop.stop_requested()) throw stopped{};  // that ends the whole call, and is not this member's outcome
}

COVEY_INLINE task<void> mesh_call::forward(std::span<const mesh_stop> stops, const mesh_terms* terms, std::size_t first) {
    std::vector<task<void>> calls;
    for (const mesh_branch& branch : mesh_branches_of(stops)) calls.push_back(try_branch(branch.stops, terms, first + branch.first));
    co_await when_all(std::move(calls));
}

/// Calls the first peer, which forwards the call to the others. If it certainly did nothing, they are called from here.
COVEY_INLINE task<void> mesh_call::try_branch(std::span<const mesh_stop> stops, const mesh_terms* terms, std::size_t first) {
    const task_context& caller = co_await get_context();
    COVEY_ASSERT(!stops.empty());
    const peer_id relay = stops.front().peer;
    const std::size_t behind = first + stops.front().actors.size();
    const std::size_t end = first + actors_at(stops);
    member_failure why;
    try {
        const call_options options = on(relay, terms->options);
        mesh_route route = route_over_first(stops, *terms);
        co_await call_peer(&options, &route, first, end - first);
        co_return;
    } catch (...) {
        why = caught_member_failure(relay);
    }
    if (caller.stop.stop_requested()) throw stopped{};
    for (std::size_t i = first; i < behind; ++i) fail(i, member_failure(why));
    if (!has_surely_not_run(why)) {
        for (std::size_t i = behind; i < end; ++i) fail(i, lost_behind(why, relay));
    } else if (behind != end) {
        co_await forward(stops.subspan(1), terms, behind);
    }
}

}  // namespace covey::detail
