#pragma once

#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/execution.hpp>
#include <covey/group/impl/shortcut.hpp>
#include <covey/group/impl/spin_wait.hpp>
#include <covey/task/schedule.hpp>

#include <utility>

namespace covey::detail {

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the caller owns the group
COVEY_INLINE task<void> perform(group_state& group, place_in_line place, group_request request) {
    using group_ops::spin_wait;
    using state = group_ops::execution::state;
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

COVEY_INLINE task<void> all_arrive(group_state& group, place_in_line place, operation of) {
    return perform(group, std::move(place), {.of = of, .only_compares = true});
}

}  // namespace covey::detail
