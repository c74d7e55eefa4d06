#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/place/detail/call_group.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <utility>
#include <variant>

namespace covey::detail {

// ---- at the peer that has the place

/// What `hold_place` is asked; `needs` are the bytes of quantities, which only covey reads.
struct place_request {
    std::string needs;
    std::uint32_t function = 0;  ///< its index, if the peers have the same table
    priority rank = priority::normal;
    bool waits = false;
};

/// Gives the number of a place, and keeps it until nobody reads any more; or nothing if there is too little left, or this peer is about to leave.
inline stream<std::uint64_t> hold_place(context& ctx, place_request asked) {
    const task_context& here = co_await get_context();
    call_service& service = calls_of(here);
    resource_ledger& ledger = service.records().resources;
    bytes_view in = as_bytes_view(asked.needs);
    const quantities needs = quantities::take(in);
    const std::atomic<bool>& leaves = service.records().leaves;
    if (leaves || !ledger.has(needs)) co_return;
    const function_entry* const named = function_table::instance().at(asked.function);
    const function_entry& function = named != nullptr ? *named : expose<hold_place>::entry;
    const auto taken = std::make_shared<resource_place>(ledger, needs, function, ctx.caller(), asked.rank, here.ancestry.holder());
    if (!taken->take_now()) {
        if (!asked.waits) co_return;
        co_await taken->wait();
        if (leaves) co_return;
    }
    const std::uint64_t number = service.env().random() | 1;
    ledger.reserve(number, taken);
    co_yield number;
    event never_set;
    co_await never_set.wait();
}

// ---- at the one who wants it

/// As hold_place_at, but throws what is wrong with the peer.
inline task<std::optional<held_place>> ask_for_place(peer_id where, quantities what, const function_entry& entry, priority rank,
                                                     bool waits) {
    call_service& service = calls_of(co_await get_context());
    const std::shared_ptr<const mesh::view> members = service.members();
    const member* const there = members->find(where);
    const bool is_same_program = there != nullptr && there->table_digest() == function_table::instance().digest();
    if (where != service.self()) {
        // The place keeps a slot of the link until its call has ended, which needs another one: places must not take them all.
        const std::shared_ptr<call_channel> channel = co_await service.connect(where, never, expose<hold_place>::entry);
        const std::size_t slots = channel->slots();
        if (slots < 2) {
            throw error(errc::overloaded,
                        concat({entry.readable_name(), " requests resources, which requires a call_credit of at least 2 on its peer"}),
                        where);
        }
        if (2 * channel->free_slots() <= slots) co_return std::nullopt;
    }
    place_request asked{encode_needs(what), is_same_program ? entry.index.load(std::memory_order_relaxed) : UINT32_MAX, rank, waits};
    held_place place{where, {}, attached_stream(on(where, {.priority = rank}), control_fn<hold_place>(), std::move(asked))};
    task_context unlimited = co_await get_context();
    unlimited.deadline = never;  // it would become that of the reservation
    task<std::optional<std::uint64_t>> first = next_of(place.held);
    const std::optional<std::uint64_t> number = co_await with_context(first, unlimited);
    if (!number) co_return std::nullopt;
    place.number.reservation = *number;
    co_return std::optional<held_place>(std::move(place));
}

/// It is gone, going, or not to be reached.
inline constexpr error_set cannot_be_asked{errc::unreachable, errc::unknown_peer, errc::link_lost,
                                           errc::peer_lost,   errc::shut_down,    errc::overloaded};

COVEY_INLINE task<std::optional<held_place>> hold_place_at(peer_id where, quantities what, const function_entry& entry, priority rank,
                                                           bool waits) {
    try {
        co_return co_await ask_for_place(where, std::move(what), entry, rank, waits);
    } catch (const std::exception&) {
        // There may be others.
    }
    co_return std::nullopt;
}

/// Holds local resources in its frame.
inline stream<std::uint64_t> hold_locally(std::shared_ptr<resource_place> resources) { co_yield resources->id(); }

COVEY_INLINE task<held_place> reserve_anywhere(call_service& service, const resource_request& request, const function_entry& entry,
                                               const call_terms& terms) {
    constexpr int max_failures = 8;
    constexpr util::backoff waits{std::chrono::milliseconds(250), std::chrono::seconds(4)};
    const core_loan loan(service, co_await get_context(), entry);
    duration wait = waits.min;  // at the chosen peer, where another call may have been faster
    for (int failures = 0;; wait = waits.after(wait)) {
        peer_id where;
        {
            pending_call pending(service.call_scheduler(), entry, terms.priority);
            pending.request = &request;
            pending.caller = service.self();
            pending.may_prefetch = pending.runs_function = false;
            co_await wait_in_queue(service, pending, terms.deadline);
            if (pending.resources != nullptr && !service.records().leaves.load(std::memory_order_relaxed)) {
                held_place here{service.self(), {}, hold_locally(pending.resources)};
                here.number.reservation = service.env().random() | 1;
                service.records().resources.reserve(here.number.reservation, pending.resources);
                co_return here;
            }
            where = pending.peer;
        }
        if (!where) {
            where = service.choose_for(&entry, {}, &request, {});
            if (service.members()->find(where) == nullptr) {
                throw error(errc::no_such_resources,
                            concat({entry.readable_name(), " needs ", request.needs.text(), ", and none of its target peers is a member"}),
                            where);
            }
        }
        try {
            task<std::optional<held_place>> asking = ask_for_place(where, request.needs, entry, terms.priority, true);
            const duration limit = terms.deadline == never ? wait : std::min(wait, terms.deadline - service.env().now());
            auto reply = co_await when_any(std::move(asking), schedule_after(limit));
            if (reply.index() == 0 && std::get<0>(reply)) co_return std::move(*std::get<0>(reply));
        } catch (const error& e) {
            if (!cannot_be_asked.contains(e.code()) || ++failures == max_failures) throw;
        }
        co_await schedule_after(retry_pause(failures + 1, service.env().random()));
    }
}

}  // namespace covey::detail
