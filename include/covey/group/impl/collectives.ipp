#pragma once

#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/execution.hpp>
#include <covey/group/impl/shortcut.hpp>
#include <covey/group/impl/spin_wait.hpp>
#include <covey/task/schedule.hpp>

#include <optional>
#include <utility>

namespace covey::detail {

namespace group_ops {

/// Looks at the oldest parcel in a rank's ring. Returns true, and leaves it there, if it begins a message and this receive is ready.
inline bool peek_message(transport& links, message_matcher::position receive, std::uint32_t from) {
    const std::uint8_t member = links.member_of(from);
    if (member == transport::no_member || !links.rings()->has_parcel(member)) return false;
    shared_rings::oldest head(*links.rings(), member);
    if (!head) return false;
    if (links.note_message(head.header(), from) && links.messages().poll(receive) == message_matcher::status::ready) return true;
    links.set_aside(head, from);
    return false;
}

inline bool find_message(group_state& group, message_matcher::position receive) {
    transport& links = group.links();
    bool is_ready = links.messages().poll(receive) == message_matcher::status::ready;
    if (receive->from != message_matcher::any_rank) return is_ready || peek_message(links, receive, receive->from);
    // The matcher learns of every waiting sender, or a fast one with a low rank could starve the others.
    for (const std::uint32_t rank : links.hosts().neighbours(group.rank())) is_ready = peek_message(links, receive, rank) || is_ready;
    return is_ready;
}

/// Throws if the sender had left when `troubles` was read, or for a receive from any rank, if all others had.
inline void check_senders(const group_state& group, std::uint32_t from, std::uint32_t troubles) {
    if (from == message_matcher::any_rank) {
        for (std::uint32_t rank = 0; rank < group.ranks(); ++rank) {
            if (rank == group.rank()) continue;
            if (!group.had_left(rank, troubles)) return;
            from = rank;
        }
    }
    if (from != message_matcher::any_rank && group.had_left(from, troubles)) group.throw_left(from);
}

/// The last attempt of a receive that has begun to sleep. Returns true if it must wait.
inline bool must_wait_for_message(group_state& group, message_matcher::position receive) {
    const std::uint32_t troubles = group.troubles();
    group.check_intact();
    transport& links = group.links();
    links.prepare_sleep();
    const message_matcher::status now = links.messages().poll(receive);
    if (now == message_matcher::status::ready) return false;
    if (now == message_matcher::status::absent && troubles != 0) check_senders(group, receive->from, troubles);
    links.stage_if_waiting();
    return true;
}

}  // namespace group_ops

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the caller owns the group
COVEY_INLINE task<void> perform(group_state& group, place_in_line place, group_request request) {
    using group_ops::spin_wait;
    using state = group_ops::execution::state;
    const pending_buffers::loan loan = std::move(request.loan);  // it ends with the operation, and not with its frame
    if (place.turn.may_wait()) co_await place.turn.wait();
    const task_context& context = co_await get_context();
    if (context.stop.stop_requested()) throw stopped{};
    group.check_intact();
    if (request.refusal != nullptr) throw error(errc::bad_argument, describe(request.of) + ": " + request.refusal);
    group_ops::transport& links = group.links();
    spin_wait spin(links);
    const group_ops::shortcut_result shortcut = group_ops::try_shortcut(group, place.number, request);
    if (shortcut.is_finished) {
        if (spin.has_held_worker()) co_await schedule();
        co_return;
    }
    group_ops::execution run(group, place.number, request);
    run.skip(shortcut.transfers);
    for (state now = run.advance(); now != state::finished;) {
        if (context.stop.stop_requested()) throw stopped{};
        spin_wait::next then = spin_wait::next::poll;
        if (now == state::progressed) {
            spin.reset();
            if (spin.has_held_worker()) then = spin_wait::next::reschedule;
        } else if (now == state::needs_link) {
            co_await links.reach(run.unlinked_rank());
        } else {
            then = run.awaits_only_rings() ? spin.step(run.has_reader()) : spin_wait::next::sleep;
        }
        if (then == spin_wait::next::reschedule) {
            run.reader();  // so that other operations know of this one
            co_await schedule();
        }
        if (then == spin_wait::next::sleep) {
            now = run.begin_sleep(context.scheduler->now());
            if (now == state::blocked) {
                links.stage_if_waiting();
                co_await run.wait();
                spin.note_suspension();
            }
            run.end_sleep();
            if (now != state::blocked) continue;
        }
        now = run.advance();
    }
    // The doorbell may have woken this operation on behalf of those that still sleep.
    if (links.box().sleepers() != 0) links.prepare_sleep();
    if (spin.has_held_worker()) co_await schedule();
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the caller owns the group
COVEY_INLINE task<void> wait_for_message(group_state& group, group_ops::message_matcher::position receive) {
    using group_ops::spin_wait;
    const task_context& context = co_await get_context();
    if (context.stop.stop_requested()) throw stopped{};
    group.check_intact();
    group_ops::transport& links = group.links();
    const bool awaits_only_rings = receive->from == group_ops::message_matcher::any_rank
                                       ? links.hosts().is_one_segment
                                       : links.member_of(receive->from) != group_ops::transport::no_member;
    std::optional<group_ops::mailbox::reader> reader;
    spin_wait spin(links);
    bool is_stopped = false;
    try {
        while (!group_ops::find_message(group, receive)) {
            if (context.stop.stop_requested()) throw stopped{};
            const spin_wait::next then = awaits_only_rings ? spin.step(reader.has_value()) : spin_wait::next::sleep;
            if (then == spin_wait::next::poll) continue;
            if (!reader) reader.emplace(links.box(), receive->waiter);
            if (then == spin_wait::next::reschedule) {
                co_await schedule();
                continue;
            }
            reader->begin_sleep(false, {receive->of, {0, receive->from, receive->tag, receive->waiter.is}, context.scheduler->now()});
            if (group_ops::must_wait_for_message(group, receive)) {
                co_await reader->wait();
                spin.note_suspension();
            }
            reader->end_sleep();
        }
    } catch (const stopped&) {
        is_stopped = true;
    }
    if (reader) {
        reader.reset();
        // The doorbell may have woken this receive on behalf of the operations that still sleep.
        if (links.box().sleepers() != 0) links.prepare_sleep();
    }
    if (is_stopped || context.stop.stop_requested()) throw stopped{};
}

COVEY_INLINE task<void> all_arrive(group_state& group, place_in_line place, operation of) {
    return perform(group, std::move(place), {.of = of, .only_compares = true});
}

}  // namespace covey::detail
