#pragma once

#include <covey/task/claim.hpp>
#include <covey/task/detail/race.hpp>

namespace covey {

COVEY_INLINE task<void> claim_result() {
    const stop_token stop = co_await get_stop_token();
    if (stop.stop_requested()) throw stopped{};
    if (detail::contender* const self = detail::begin_take(stop)) co_await detail::acquire_claim(self);
}

COVEY_INLINE task<void> withdraw_claim() {
    const stop_token stop = co_await get_stop_token();
    if (detail::contender* const self = detail::wait_source::contender_of(stop)) detail::reopen_claim(*self);
}

}  // namespace covey
