#pragma once

#include <covey/call/detail/order_gate.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>

namespace covey::detail {

inline task<void> wait_for_ticket(order_ticket* ticket, duration* limit) {
    const task_context& caller = co_await get_context();
    const time_point start = caller.scheduler->now();
    co_await with_deadline(ticket->wait(), *limit);
    *limit = std::max<duration>(*limit - (caller.scheduler->now() - start), duration(1));
}

COVEY_INLINE task<void> order_gate::wait_within(duration* limit) {
    return *limit != duration::zero() ? wait_for_ticket(&m_ticket, limit) : m_ticket.wait();
}

}  // namespace covey::detail
