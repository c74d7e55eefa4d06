#pragma once

#include <covey/task/future.hpp>

namespace covey::detail {

COVEY_INLINE void throw_empty_future() { throw error(errc::bad_argument, "this future is empty or was awaited before"); }

COVEY_INLINE task<void> future_watchers::wait(std::shared_ptr<future_watchers> self) {
    if (self == nullptr) throw_empty_future();
    const task_context& here = co_await get_context();
    const awaited_source::awaiting awaiting(self->m_stop, here);
    self->m_count.fetch_add(1, std::memory_order_relaxed);
    try {
        co_await self->m_ready.wait();
    } catch (...) {
        self->m_count.fetch_sub(1, std::memory_order_relaxed);
        throw;
    }
    self->m_count.fetch_sub(1, std::memory_order_relaxed);
}

}  // namespace covey::detail
