#pragma once

#include <covey/actor/detail/mesh_factory.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <atomic>
#include <exception>
#include <utility>
#include <vector>

namespace covey::detail {

inline task<actor_handle> construct_member(member_constructor construct, actor_maker::start_function on_start, std::uint32_t position,
                                           std::uint32_t size) {
    const task_context& here = co_await get_context();
    try {
        actor_handle made(construct(calls_of(here)));
        if (on_start != nullptr) co_await start_actor(made.local.get(), on_start);
        co_return made;
    } catch (...) {
        rethrow_for_member_made(position, size);
    }
}

COVEY_INLINE task<void> construct_share(const mesh_share* share, member_constructor construct, actor_maker::start_function on_start,
                                        std::vector<actor_handle>* made) {
    std::vector<task<actor_handle>> members;
    members.reserve(share->places.size());
    for (const std::uint32_t position : share->places) members.push_back(construct_member(construct, on_start, position, share->of));
    *made = co_await when_all(std::move(members));
}

struct mesh_factory::progress {
    std::vector<mesh_share> shares;
    std::vector<std::exception_ptr> failures;  // one for each share
    std::vector<actor_handle> members;
    std::atomic<std::size_t> next{0};
};

COVEY_INLINE task<actor_handle> mesh_factory::make_member(actor_options options, peer_id preferred) const {
    if (!options.target && !asks_for_something(place_of(options))) {
        actor_options spread = options;
        spread.target = preferred;
        task<actor_handle> making = make_alone(spread);
        try {
            co_return co_await std::move(making);
        } catch (const error& e) {
            if ((options.restarts == 0 && options.replicas == 0) || !creation_losses.contains(e.code())) throw;
        }
    }
    co_return co_await make_alone(options);
}

/// Takes one share after another, until none is left or one has failed.
COVEY_INLINE task<void> mesh_factory::make_shares(actor_options options, progress* all) const {
    const task_context& caller = co_await get_context();
    const bool is_alone = is_made_alone(options);
    for (;;) {
        const std::size_t i = all->next.fetch_add(1, std::memory_order_relaxed);
        if (i >= all->shares.size()) co_return;
        const mesh_share& share = all->shares[i];
        const auto name_member = [&] { rethrow_for_member_made(share.places.front(), share.of); };
        try {
            std::vector<actor_handle> made;
            if (is_alone) {
                made.push_back(co_await make_member(options, share.peer));
            } else {
                co_await make_share(&share, &made);
            }
            for (std::size_t k = 0; k < std::min(made.size(), share.places.size()); ++k) all->members[share.places[k]] = std::move(made[k]);
        } catch (const std::exception& e) {
            const bool names_member = !is_alone && as_remote_error(e) != nullptr;  // see construct_member
            all->failures[i] = names_member ? std::current_exception() : caught(name_member);
        } catch (...) {
            all->failures[i] = caught(name_member);
        }
        if (caller.stop.stop_requested()) throw stopped{};
        if (all->failures[i] != nullptr) all->next.store(all->shares.size(), std::memory_order_relaxed);
    }
}

/// An actor that can restart would outlive its last handle for a while.
inline task<void> end_member(actor_handle member) {
    try {
        if (member.named != nullptr) co_await end_named(member.named);
    } catch (const std::exception&) {
        co_return;  // it also ends without the request
    }
}

COVEY_INLINE task<void> mesh_factory::make_all(const actor_options* options, std::uint64_t count, std::vector<actor_handle>* made) const {
    constexpr std::size_t max_lanes = 64;
    call_service& calls = calls_of(co_await get_context());
    if (!options->target) co_await calls.wait_for_member(nullptr);
    progress all;
    all.shares = spread_mesh(calls, *options, count);
    all.failures.resize(all.shares.size());
    all.members.resize(count);
    std::vector<task<void>> lanes;
    while (lanes.size() < std::min(max_lanes, all.shares.size())) lanes.push_back(make_shares(*options, &all));
    try {
        co_await when_all(std::move(lanes));
    } catch (const stopped&) {
        for (actor_handle& member : all.members) {
            if (member.named != nullptr) calls.services().spawn_control(end_member(std::move(member)));
        }
        throw;
    }
    std::erase(all.failures, nullptr);
    if (all.failures.empty()) {
        *made = std::move(all.members);
        co_return;
    }
    std::vector<task<void>> ends;
    ends.reserve(all.members.size());
    for (actor_handle& member : all.members) ends.push_back(end_member(std::move(member)));
    co_await when_all(std::move(ends));
    std::rethrow_exception(all.failures.front());
}

}  // namespace covey::detail
