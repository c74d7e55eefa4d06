#pragma once

#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/shield.hpp>

#include <vector>

namespace covey::detail {

/// What an attempt asks its caller. It never waits, so a chain of such questions needs only one control slot at a time.
inline task<effect_verdict> decide_effect(std::uint64_t number) {
    call_service& calls = calls_of(co_await get_context());
    co_return calls.records().effects.decide(number);
}

COVEY_INLINE bool lacks_permit(const task_context& context) noexcept {
    return context.peer != nullptr && !service_of<call_service>(*context.peer).records().effects.knows_permit(context.ancestry.attempt);
}

COVEY_INLINE task<void> permit_effect(duration limit) {
    const task_context& here = co_await get_context();
    call_service& calls = calls_of(here);
    effect_table& table = calls.records().effects;
    std::vector<attempt_id> asked;
    for (attempt_id next = here.ancestry.attempt; next && !table.knows_permit(next);) {
        effect_verdict verdict;
        if (const peer_id caller{next.caller}; caller == calls.self()) {
            verdict = table.decide(next.number);
        } else {
            const call_options options{.deadline = limit, .target = caller, .idempotent = true, .priority = priority::high};
            task<effect_verdict> asking = remote(options, control_fn<decide_effect>(), next.number);
            // A cancelled function may still call a local actor, to clean up.
            if (here.stop.stop_requested()) asking = shield(std::move(asking), std::chrono::seconds(1));
            verdict = co_await std::move(asking);
        }
        if (!verdict.is_permitted) throw stopped{};
        asked.push_back(std::exchange(next, verdict.enclosing));
    }
    for (const attempt_id each : asked) table.note_permit(each);
}

}  // namespace covey::detail
