#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/on_every.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/place/detail/call_group.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/place/gang.hpp>

#include <algorithm>
#include <set>

namespace covey {

namespace place {

// ---- at the peers with the places; what is needed comes as bytes, for only covey reads them

/// How many places there is room for at the moment.
inline task<std::uint32_t> room_for(std::string needs) {
    const task_context& here = co_await get_context();
    const covey::detail::quantities free = covey::detail::calls_of(here).records().resources.free(here.ancestry.holder() != 0);
    bytes_view in = as_bytes_view(needs);
    co_return static_cast<std::uint32_t>(covey::detail::quantities::take(in).times_in(free));
}

/// Whether there may soon be more room for it, for the process of some GPU is being started.
inline bool may_grow(const mesh::view& view, const covey::detail::quantities& each) {
    const auto is_missing = [&view](const member& m) { return covey::detail::are_gpu_processes_missing(m, view.members); };
    return each.gpus != 0 && each.gpus <= 1000 && std::any_of(view.members.begin(), view.members.end(), is_missing);
}

/// Returns the names of the node types with which a gang would fit; empty if there are none.
inline std::string node_types_for(call_service& service, const demand& slot, std::size_t n, gang_layout layout,
                                  std::vector<gang_candidate> members) {
    const covey::detail::demand_board& board = service.records().demand;
    if (!board.has_node_types()) return {};
    std::uint64_t number = 0;
    for (const std::size_t room : board.capacity_to_come(slot, n, *service.members())) {
        ++number;
        members.push_back({peer_id{number}, number, room});
    }
    return plan_gang(n, layout, members) ? board.suitable_types(slot) : std::string();
}

/// Returns the demand of the slots for which the members have no free capacity.
inline demand missing_slots(demand slot, std::size_t n, gang_layout layout, const std::vector<gang_candidate>& free) {
    std::size_t slots = 0;
    std::set<std::uint64_t> machines;
    for (const gang_candidate& each : free) {
        slots += each.room;
        if (each.room != 0) machines.insert(each.machine);
    }
    slot.from = demand::source::gang;
    if (layout == gang_layout::strict_pack) slot.hosts = demand::layout::one_host;
    if (layout == gang_layout::strict_spread) slot.hosts = demand::layout::separate_hosts;
    slot.count = n - std::min(n, layout == gang_layout::strict_pack ? 0 : layout == gang_layout::strict_spread ? machines.size() : slots);
    return slot;
}

inline const char* describe(gang_layout layout) noexcept {
    switch (layout) {
        case gang_layout::strict_pack: return " on one machine";
        case gang_layout::strict_spread: return " on separate machines";
        default: return "";
    }
}

}  // namespace place

COVEY_INLINE task<gang> gang::make(std::size_t n, gang_layout layout, duration limit, detail::request_ptr what) {
    const task_context& context = co_await get_context();
    call_service& service = detail::calls_of(context);
    const detail::core_loan loan(service, context.ancestry.holder());
    static const detail::resource_request nothing;
    const detail::resource_request& asked = what != nullptr ? *what : nothing;
    const std::string each = asked.needs.empty() ? std::string("one core") : asked.needs.text();
    detail::quantities one = asked.needs;
    if (one.empty()) one.cores = 1000;
    const std::string needs = detail::encode_needs(one);
    const std::string name = detail::concat({"a gang of ", n});
    const time_point deadline = limit != duration::zero() ? after(service.env().now(), limit) : never;
    call_service::waiting_note note(service, name);
    const demand slot = detail::demand_for(asked, name);
    detail::demand_board::note wanted(service.records().demand, service.env().now());
    time_point possible = service.env().now();  // when there was room last if all of it were free
    for (int attempt = 1;; ++attempt) {
        const std::shared_ptr<const mesh::view> view = service.members();
        std::vector<const member*> all;
        std::vector<place::gang_candidate> most;
        std::vector<peer_id> ids;
        for (const peer_id id : service.in_reach()) {
            const member* const m = view->find(id);
            if (m == nullptr) continue;
            all.push_back(m);
            if (!asked.suits(*m)) continue;
            const std::uint64_t machine = fnv1a(to_string(endpoint(m->address().address, 0)));
            most.push_back({id, machine, one.times_in(detail::quantities::of_member(*m))});
            ids.push_back(id);
        }
        std::size_t room = 0;
        const bool fits = place::plan_gang(n, layout, most).has_value();
        const std::string types = fits ? std::string() : place::node_types_for(service, slot, n, layout, most);
        if (fits || !types.empty()) {
            possible = service.env().now();
        } else if (!(place::may_grow(*view, one) || service.records().crashes.expects_replacement(asked, service.env().now())) ||
                   after(possible, detail::gpu_process_patience) <= service.env().now()) {
            if (ids.empty()) asked.throw_impossible(name, all);
            for (const place::gang_candidate& c : most) room += c.room;
            throw error(errc::no_such_resources, detail::concat({name, " needs ", each, " per slot", place::describe(layout),
                                                                 "; the mesh has capacity for ", room, " in total"}));
        }
        const call_options soon{.deadline = std::chrono::seconds(2)};
        const auto answers = co_await try_on_every(soon, ids, control_fn<place::room_for>(), needs);
        for (std::size_t i = 0; i < most.size(); ++i) most[i].room = answers[i].has_value() ? *answers[i] : 0;
        const std::optional<std::vector<peer_id>> plan = place::plan_gang(n, layout, most);
        if (plan) {
            std::vector<task<std::optional<detail::held_place>>> holding;
            for (const peer_id id : *plan)
                holding.push_back(detail::hold_place_at(id, one, expose<place::room_for>::entry, priority::normal, false));
            std::vector<std::optional<detail::held_place>> held = co_await when_all(std::move(holding));
            if (std::all_of(held.begin(), held.end(), [](const auto& h) { return h.has_value(); })) {
                gang made;
                for (std::size_t i = 0; i < n; ++i)
                    made.m_places.push_back({(*plan)[i], held[i]->number.reservation, std::move(held[i]->held)});
                co_return made;
            }
            // Somebody was faster: all are given back before another try, so that nobody waits for us.
        }
        for (const place::gang_candidate& c : most) room += c.room;
        note.set(waiting_calls::reason::resources,
                 detail::concat({"for ", types.empty() ? "" : detail::concat({"new nodes of type ", types, ": "}), n, " slots with ", each,
                                 place::describe(layout), " at the same time; free slots: ", room}));
        wanted.set(place::missing_slots(slot, n, layout, most));
        const duration pause = detail::retry_pause(attempt, service.env().random());
        if (after(service.env().now(), pause) >= deadline) {
            throw error(errc::timed_out, detail::concat({name, " needs ", each, " per slot", place::describe(layout),
                                                         ", and not all were free within the deadline; free slots: ", room}));
        }
        co_await schedule_after(pause);
    }
}

COVEY_INLINE task<gang> make_gang(std::size_t n, gang_options options) {
    if (n == 0) throw error(errc::bad_argument, "make_gang: the size must be at least 1");
    if (n > detail::process_limits::gang_size_max.get())
        throw error(errc::bad_argument, "make_gang: the size is too large" + detail::process_limits::gang_size_max.hint());
    call_options each;
    detail::copy_needs(options, each);
    return gang::make(n, options.layout, options.deadline, detail::request_of(each));
}

}  // namespace covey
