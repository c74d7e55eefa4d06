#pragma once

#include <covey/task/schedule.hpp>

namespace covey::detail {

COVEY_INLINE void throw_no_scheduler(const char* what) {
    throw error(errc::no_peer, std::string(what) + " needs a scheduler: run the coroutine with sync_wait(...) or on a peer");
}

COVEY_NOINLINE COVEY_INLINE bool sleep_awaiter::suspend(std::coroutine_handle<> self, const task_context& context) {
    if (context.scheduler == nullptr) throw_no_scheduler("schedule_after()");
    m_waiter = self;
    m_context = &context;
    if (context.stop.stop_requested()) {
        m_stopped = true;
        return false;
    }
    if (m_when == never) {
        context.scheduler->arm_real(*this, after(context.scheduler->real_now(), m_duration));
    } else {
        context.scheduler->arm(*this, m_when);
    }
    if (context.stop.stop_possible()) m_on_stop.emplace(context.stop, on_stop{this});
    return m_gate.fetch_sub(1, std::memory_order_acq_rel) != 1;
}

}  // namespace covey::detail
