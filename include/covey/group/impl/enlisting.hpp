// How the peers that join a group reach its coordinator, and wait there for each other.
#pragma once

#include <covey/call/detail/job_membership.hpp>
#include <covey/call/remote.hpp>
#include <covey/group/detail/overlay.hpp>
#include <covey/group/impl/group_table.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/certificate.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <chrono>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

namespace covey::detail {

/// How long a candidate waits at the same peer before it looks again who is to be asked, for members come and go: at first, and at most. The longer
/// it takes the longer it waits, or with many ranks far apart there would always be one that is just asking again.
inline constexpr duration group_asks_for = std::chrono::milliseconds(200), group_asks_for_at_most = std::chrono::seconds(3);

/// Returns the only main peer among the members, if there is one.
inline peer_id find_sole_main(const call_service& service) {
    peer_id found;
    const std::shared_ptr<const mesh::view> view = service.members();
    for (const member& each : view->members) {
        if (each.role() != member_role::main || !call_service::is_in_reach(each, {})) continue;
        if (found) return {};
        found = each.id();
    }
    return found;
}

/// A job's only main peer coordinates its groups, so only its side of a partition forms them. Returns none on the other side.
inline peer_id find_coordinator(call_service& service, const std::string& name) {
    if (const peer_id main = find_sole_main(service)) return main;
    const peer_id missing = service.services().get<job_membership>()->main();
    return missing && service.members()->find(missing) == nullptr ? peer_id{} : coordinator_of(name, service.in_reach());
}

/// Returns the size of the group that a candidate expects.
inline std::uint32_t expected_ranks(const candidate& c) noexcept {
    return std::max(c.ranks, static_cast<std::uint32_t>(c.previous.size()));
}

/// All candidates must be waiting at the same moment, so those of a large group, or that need long to ask again, wait longer.
inline duration enlisting_time(const candidate& c, duration wanted, duration round_trip) noexcept {
    const std::uint32_t ranks = std::min<std::uint32_t>(expected_ranks(c), 1024);
    return std::clamp<duration>(wanted, group_asks_for * (1 + ranks / 8), group_asks_for_at_most * (1 + ranks / 32)) + 4 * round_trip;
}

struct enlisted {
    std::optional<roster> who;  ///< none: not yet
    std::uint32_t here = 0;     ///< so many have waited together
    std::string refusal;
    bool is_left_out = false;
};

/// Gives the epoch once all are there.
inline task<enlisted> enlist_here(std::string name, candidate c, duration wait) {
    const task_context& caller = co_await get_context();
    call_service& service = calls_of(caller);
    // The answer says how many are waiting, so it must arrive before the deadline.
    const time_point begin = service.env().now();
    const time_point last = caller.deadline == never ? never : caller.deadline - (caller.deadline - begin) / 8;
    const time_point end = std::min(after(begin, enlisting_time(c, wait, service.max_round_trip())), last);
    groups& mine = service.part<groups>();
    struct place : groups::waiting {
        place(groups& g, const std::string& n, peer_id w) noexcept : in(g), name(n), who(w) {}
        place(const place&) = delete;
        place& operator=(const place&) = delete;
        ~place() { leave(); }
        std::uint32_t leave() noexcept {
            const std::lock_guard lock(in.mutex);
            const auto at = in.candidates.find(name);
            if (at == in.candidates.end()) return 0;
            groups::forming& all = at->second;
            const auto others = static_cast<std::uint32_t>(all.most);
            if (const auto call = all.calls.find(who); call != all.calls.end() && call->second == this) {
                all.calls.erase(call);
                all.who.remove(who);
            }
            if (all.calls.empty()) in.candidates.erase(at);
            return others;
        }
        groups& in;
        const std::string& name;
        const peer_id who;
    };
    place me(mine, name, c.who);
    const bool is_sole_main = find_sole_main(service) == service.self();
    {
        const std::lock_guard lock(mine.mutex);
        if (is_sole_main && mine.rosters.has_left_out(name, c)) co_return {.who = {}, .here = 0, .refusal = {}, .is_left_out = true};
        groups::forming& all = mine.candidates[name];
        try {
            all.who.add(std::move(c));
        } catch (const error& e) {
            co_return {.who = {}, .here = 0, .refusal = e.what()};
        }
        all.calls[me.who] = &me;
        all.most = std::max(all.most, all.who.size());
        all.complete(service, service.members()->number, name, mine.rosters);
    }
    for (std::uint64_t seen = 0; !me.is_formed.is_set() && service.env().now() < end;) {
        try {
            co_await timeout(me.is_formed.wait(), std::min(group_asks_for, end - service.env().now()));
            break;
        } catch (const error& e) {
            if (e.code() != errc::timed_out) break;
        }
        // A new member may be the coordinator now, and one that was waited for may have died.
        const std::uint64_t view = service.members()->number;
        if (std::exchange(seen, view) == view) continue;
        if (find_coordinator(service, name) != service.self()) break;
        const std::lock_guard lock(mine.mutex);
        const auto all = mine.candidates.find(name);
        if (all != mine.candidates.end() && all->second.view != view) all->second.complete(service, view, name, mine.rosters);
    }
    const std::uint32_t here = me.leave();
    co_return {.who = std::move(me.result), .here = here, .refusal = {}};
}

inline task<enlisted> group_enlist(context& ctx, std::string name, candidate c, duration wait) {
    c.who = ctx.caller();
    return enlist_here(std::move(name), std::move(c), wait);
}

struct relayed_enlistment {
    enlisted answer;
    std::string trouble;  ///< the coordinator did not answer; no exception, which would say so of the relay
};

inline task<relayed_enlistment> group_relay_enlistment(context& ctx, peer_id coordinator, std::string name, candidate c, duration wait);

/// Takes a candidate of a large group to the coordinator through other members, so that no peer needs a link to every rank.
inline task<relayed_enlistment> relay_enlistment(peer_id coordinator, std::string name, candidate c, duration wait) {
    call_service& service = calls_of(co_await get_context());
    relayed_enlistment result;
    if (coordinator == service.self()) {
        result.answer = co_await enlist_here(name, c, wait);
        co_return result;
    }
    for (peer_id hop = overlay::next_hop(service.in_reach(), service.self(), coordinator);; hop = coordinator) {
        try {
            co_return co_await remote(on(hop), control_fn<group_relay_enlistment>(), coordinator, name, c, wait);
        } catch (const error& e) {
            result.trouble = e.what();
            if (hop == coordinator || e.code() == errc::timed_out) co_return result;
        }
    }
}

inline task<relayed_enlistment> group_relay_enlistment(context& ctx, peer_id coordinator, std::string name, candidate c, duration wait) {
    if (ctx.caller_role() != net::link_role::peer) throw error(errc::auth_failed, "only a member may relay the ranks of a group");
    return relay_enlistment(coordinator, std::move(name), std::move(c), wait);
}

inline task<enlisted> enlist_at(peer_id coordinator, std::string name, candidate c, duration wait, duration limit) {
    if (expected_ranks(c) <= overlay::max_direct_ranks)
        co_return co_await remote(on(coordinator, {.deadline = limit}), control_fn<group_enlist>(), name, c, wait);
    relayed_enlistment result = co_await timeout(relay_enlistment(coordinator, name, c, wait), limit);
    if (!result.trouble.empty()) throw error(errc::unreachable, result.trouble, coordinator);
    co_return std::move(result.answer);
}

}  // namespace covey::detail
