#pragma once

#include <covey/call/detail/pending_join.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/copies.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <atomic>
#include <string>
#include <utility>

namespace covey::detail {

/// Its caller, who has put this object, wants the peer to have a copy. `inner`: the objects whose handles are among its bytes.
inline task<void> keep_copy(context& ctx, any_object what, std::vector<any_object> inner) {
    objects& all = *objects::of(calls_of(co_await get_context()));
    const std::shared_ptr<object_state> copy = all.add_copy(what.state->about(), ctx.caller());
    // Into its own memory: the other process's may be gone when this is needed.
    const std::shared_ptr<const content> all_of_it = co_await object_state::get(copy, false);
    inner_objects objects;
    for (any_object& each : inner) objects.push_back(std::move(each.state));
    copy->set_inner(*all_of_it, std::move(objects));
}

/// Returns up to `count` other peers, on other hosts than this one and each other's where possible. The same id gives the same peers.
inline std::vector<peer_id> places_for_copies(const call_service& calls, const object_id& id, std::size_t count) {
    const std::shared_ptr<const mesh::view> members = calls.members();
    const peer_id self = calls.self();
    std::vector<located_peer> candidates = locate_peers(*members, calls.for_everything());
    for (located_peer& each : candidates) each.rank = successors::chance(each.id, id);
    std::vector<peer_id> places = ids_of(choose_replicas(locate_peers(*members, {&self, 1}), std::move(candidates), count + 1));
    std::erase(places, self);
    return places;
}

// ---- a peer leaves

inline task<void> tell_heirs(context& ctx, std::vector<peer_id> all) {
    objects::of(calls_of(co_await get_context()))->heirs().set(ctx.caller(), std::move(all));
}
inline task<std::vector<peer_id>> ask_heirs(peer_id of) { co_return objects::of(calls_of(co_await get_context()))->heirs().of(of); }

inline task<void> give_to_heir(std::shared_ptr<object_state> object, peer_id to) {
    call_service& calls = calls_of(co_await get_context());
    object->set_keepers({calls.self()});  // the others are gone
    try {
        std::vector<any_object> inner;
        for (const std::shared_ptr<object_state>& each : object->inner()) inner.push_back({each});
        co_await remote(on(to), control_fn<keep_copy>(), any_object{object}, inner);
    } catch (const std::exception& e) {
        calls.env().log(log_level::warning, concat({"object handoff to ", to_string(to), " failed: ", e.what()}));
    }
}

COVEY_INLINE task<void> hand_over(std::shared_ptr<objects> all) {
    constexpr std::size_t heirs_most = 8, at_once = 16;
    call_service& calls = calls_of(co_await get_context());
    co_await pending_join::wait();
    co_await replicas::hand_over(all, all->referenced_by_others());
    std::vector<peer_id> heirs;
    // Meanwhile there may be new references. Handles that are on their way come within a second, or never.
    for (int waits = 0; waits < 100;) {
        bool may_come = false;
        const std::vector<std::shared_ptr<object_state>> needed = all->find_needed(*calls.members(), may_come);
        if (needed.empty()) {
            if (!may_come) break;
            ++waits;
            co_await schedule_after(std::chrono::milliseconds(10));
            continue;
        }
        if (heirs.empty()) {
            heirs = places_for_copies(calls, {calls.self(), 0}, heirs_most);
            if (heirs.empty()) throw error(errc::unreachable, "no other peer runs this program");
        }
        const auto give = [&](std::size_t i) { return give_to_heir(needed[i], successors::choose(heirs, needed[i]->id())); };
        co_await for_indices(needed.size(), at_once, give);
    }
    if (!heirs.empty()) co_await try_on_every({.deadline = std::chrono::seconds(5)}, calls.in_reach(), control_fn<tell_heirs>(), heirs);
}

COVEY_INLINE task<std::vector<peer_id>> find_heirs(std::shared_ptr<objects> all, peer_id of) {
    constexpr std::size_t asked_most = 3;
    std::vector<peer_id> heirs = all->heirs().of(of);
    if (!heirs.empty()) co_return heirs;
    const call_service& calls = calls_of(co_await get_context());
    const std::vector<peer_id> others = places_for_copies(calls, {of, 0}, asked_most);
    for (const peer_id each : others) {
        try {
            heirs = co_await remote(on(each, {.deadline = std::chrono::seconds(5)}), control_fn<ask_heirs>(), of);
        } catch (const std::exception&) {
            continue;  // the next one
        }
        if (heirs.empty()) continue;
        all->heirs().set(of, heirs);
        break;
    }
    co_return heirs;
}

}  // namespace covey::detail
