#pragma once

#include <covey/actor/actor_mesh.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/call/captured_error.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>

#include <chrono>
#include <map>

namespace covey::detail {

// ---- errors

inline errc errc_of(const error& e) noexcept { return static_cast<errc>(e.code().value()); }

COVEY_INLINE member_failure caught_member_failure(peer_id self) {
    try {
        captured_error why = captured_error::current(self);
        return {why.code, std::move(why.type), std::move(why.record), why.code != 0 && !why.peer ? self : why.peer};
    } catch (const stopped&) {
        return {static_cast<std::uint16_t>(errc::peer_lost),
                {},
                "the peer is shutting down and stopped the method before it had a result",
                self};
    }
}

COVEY_INLINE member_failure no_such_member() {
    return {static_cast<std::uint16_t>(errc::actor_lost), {}, "this actor of the mesh has ended, or its handle is empty", {}};
}

COVEY_INLINE member_failure lost_behind(const member_failure& why, peer_id lost) {
    const auto is = [&](errc code) { return why.code == static_cast<std::uint16_t>(code); };
    if (!is(errc::peer_lost) && !is(errc::link_lost)) return why;
    const std::string text = concat({"peer ", to_string(lost), " was lost while forwarding the call; the method may have run: ", why.text});
    return {static_cast<std::uint16_t>(errc::peer_lost), {}, text, lost};
}

COVEY_INLINE bool has_surely_not_run(const member_failure& why) noexcept {
    return why.code != 0 && has_not_run.contains(errc_from(why.code, errc::protocol_error));
}

COVEY_INLINE std::exception_ptr exception_of(const member_failure& why) {
    if (why.code == 0) return remote_exception(why.type, why.text, why.peer);
    return std::make_exception_ptr(error(errc_from(why.code, errc::protocol_error), why.text, why.peer));
}

// ---- the way of a call

COVEY_INLINE mesh_terms mesh_terms_of(const call_options& options, const task_context& caller) {
    mesh_terms terms;
    terms.options.deadline = options.deadline;
    terms.options.priority = options.priority;
    terms.before = marks_of(caller.turn);
    return terms;
}

COVEY_INLINE mesh_terms mesh_terms_of(const mesh_route& route, const task_context& served) {
    constexpr duration for_the_answer = std::chrono::milliseconds(100);
    mesh_terms terms;
    terms.options.priority = route.priority;
    terms.before = route.before;
    if (served.deadline != never) {
        const duration left = served.deadline - served.scheduler->now();
        terms.options.deadline = std::max(left - std::min(left / 8, for_the_answer), duration(1));
    }
    return terms;
}

COVEY_INLINE mesh_plan plan_mesh_call(const std::vector<object_id>& members) {
    mesh_plan plan;
    std::map<peer_id, std::size_t> known;
    std::vector<std::vector<std::size_t>> places;  // of the members at each stop
    for (std::size_t i = 0; i < members.size(); ++i) {
        if (!members[i].owner) {
            plan.order.push_back(i);
            continue;
        }
        const auto [at, is_new] = known.try_emplace(members[i].owner, plan.stops.size());
        if (is_new) {
            plan.stops.push_back({members[i].owner, {}});
            places.emplace_back();
        }
        plan.stops[at->second].actors.push_back(members[i].number);
        places[at->second].push_back(i);
    }
    plan.by_handle = plan.order.size();
    for (const std::vector<std::size_t>& each : places) plan.order.insert(plan.order.end(), each.begin(), each.end());
    return plan;
}

COVEY_INLINE std::size_t actors_at(std::span<const mesh_stop> stops) noexcept {
    std::size_t n = 0;
    for (const mesh_stop& each : stops) n += each.actors.size();
    return n;
}

COVEY_INLINE std::vector<mesh_branch> mesh_branches_of(std::span<const mesh_stop> stops) {
    std::vector<mesh_branch> branches;
    std::size_t first = 0;
    for (std::size_t left = std::min(mesh_branches_max, stops.size()); left > 0; --left) {
        const std::span<const mesh_stop> some = stops.first((stops.size() + left - 1) / left);
        branches.push_back({some, first, actors_at(some)});
        first += branches.back().actors;
        stops = stops.subspan(some.size());
    }
    return branches;
}

COVEY_INLINE mesh_route route_over_first(std::span<const mesh_stop> stops, const mesh_terms& terms) {
    return {stops.front().actors, {stops.begin() + 1, stops.end()}, terms.before, terms.options.priority};
}

COVEY_INLINE std::vector<std::shared_ptr<actor_state>> find_members_here(call_service& calls, const std::vector<std::uint64_t>& numbers,
                                                                         const std::type_info& type) {
    const std::shared_ptr<actors>& all = actors_of(calls);
    std::vector<std::shared_ptr<actor_state>> found;
    for (const std::uint64_t number : numbers) {
        std::shared_ptr<actor_state> a = all->find(number);
        if (a != nullptr && a->type() != type) a = nullptr;
        found.push_back(std::move(a));
    }
    return found;
}

// ---- to make one

COVEY_INLINE std::vector<mesh_share> spread_mesh(call_service& calls, const actor_options& options, std::uint64_t n) {
    if (!options.name.empty())
        throw error(errc::bad_argument, "spawn_mesh: actors cannot share a name; remove `name` and pass the mesh handle instead");
    refuse_unused_options(options);
    if (n > process_limits::mesh_actors_max.get())
        throw error(errc::bad_argument, concat({"spawn_mesh: ", n, " actors are too many", process_limits::mesh_actors_max.hint()}));

    struct seat {
        mesh_share share;
        std::uint64_t threads;
        std::size_t order;
    };
    std::vector<seat> seats;
    const auto add = [&](peer_id peer, std::uint64_t threads) {
        seats.push_back({{peer, options.mailbox, static_cast<std::uint32_t>(n), {}}, std::max<std::uint64_t>(threads, 1), seats.size()});
    };
    if (options.target) {
        add(options.target, 1);
    } else {
        const std::shared_ptr<const mesh::view> view = calls.members();
        std::vector<peer_id> peers = calls.for_everything();
        const crash_log& crashes = calls.records().crashes;
        std::erase_if(peers, [&](peer_id each) { return crashes.find(each) || (crashes.is_isolated && each == calls.self()); });
        // Not always the same ones are first, for meshes of few actors.
        if (!peers.empty())
            std::rotate(peers.begin(), peers.begin() + static_cast<std::ptrdiff_t>(calls.env().random() % peers.size()), peers.end());
        for (const bool also_doubtful : {false, true}) {
            for (const peer_id each : peers) {
                const member* const m = view->find(each);
                if (m != nullptr && (also_doubtful || (m->state() == member_state::alive && !m->is_flaky()))) add(each, m->threads());
            }
            if (!seats.empty()) break;
        }
        if (seats.empty()) add(calls.choose({}), 1);
    }

    // Each actor goes where there are fewest for each thread; where there are as many, to who comes first.
    const auto comes_later = [](const seat* a, const seat* b) {
        const std::uint64_t of_a = (a->share.places.size() + 1) * b->threads, of_b = (b->share.places.size() + 1) * a->threads;
        return of_a != of_b ? of_a > of_b : a->order > b->order;
    };
    std::vector<seat*> queue;
    for (seat& each : seats) queue.push_back(&each);
    std::make_heap(queue.begin(), queue.end(), comes_later);
    for (std::uint32_t place = 0; place < n; ++place) {
        std::pop_heap(queue.begin(), queue.end(), comes_later);
        queue.back()->share.places.push_back(place);
        std::push_heap(queue.begin(), queue.end(), comes_later);
    }

    std::vector<mesh_share> shares;
    const bool one_by_one = is_made_alone(options);
    for (seat& each : seats) {
        if (each.share.places.empty()) continue;
        if (!one_by_one) {
            shares.push_back(std::move(each.share));
            continue;
        }
        for (const std::uint32_t place : each.share.places) shares.push_back({each.share.peer, each.share.mailbox, each.share.of, {place}});
    }
    return shares;
}

COVEY_INLINE void rethrow_for_member_made(std::uint32_t place, std::uint32_t of) {
    const std::string which = concat({"actor ", place, " of ", of, " of a mesh could not be constructed: "});
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const refusal& e) {
        throw refusal(errc_of(e), concat({which, without_code(e.code(), e.what())}), e.peer());
    } catch (const error& e) {
        throw error(errc_of(e), concat({which, without_code(e.code(), e.what())}), e.peer());
    } catch (const remote_error& e) {
        throw remote_error(e.type_name(), concat({which, e.message()}), e.peer(), e.thrown_code());
    } catch (const received_exception& e) {
        throw_remote(e.origin.type_name(), concat({which, current_exception_record()}), e.origin.peer());
    } catch (...) {
        throw carried_exception(current_exception_type(), concat({which, current_exception_record()}));
    }
}

COVEY_INLINE void throw_no_such_slice(std::size_t first, std::size_t n, std::size_t size) {
    throw error(errc::bad_argument, concat({"out of range for a mesh of ", size, " actors: count ", n, " at index ", first, ""}));
}

COVEY_INLINE void save_members(wire::detail::native_output& out, const member_failure& value) { wire::with_members(value, out); }
COVEY_INLINE void load_members(wire::detail::native_input& in, member_failure& value) { wire::with_members(value, in); }
COVEY_INLINE void save_members(wire::detail::native_output& out, const mesh_route& value) { wire::with_members(value, out); }
COVEY_INLINE void load_members(wire::detail::native_input& in, mesh_route& value) { wire::with_members(value, in); }
COVEY_INLINE void save_members(wire::detail::native_output& out, const mesh_share& value) { wire::with_members(value, out); }
COVEY_INLINE void load_members(wire::detail::native_input& in, mesh_share& value) { wire::with_members(value, in); }

}  // namespace covey::detail
