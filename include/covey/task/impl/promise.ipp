// The ends of tasks that are seldom, or take long anyway.
#pragma once

#include <covey/task/detail/promise.hpp>
#include <covey/task/detail/unjoined.hpp>

#include <exception>

namespace covey::detail {

COVEY_INLINE void promise_base::unhandled_exception() noexcept {
    abort_if_unjoined();
    if ((own_flags() & in_join) != 0) {
        parent_join().note_failure(index_in_join());
    } else {
        *m_failure = std::current_exception();
    }
}

COVEY_NOINLINE COVEY_INLINE std::coroutine_handle<> promise_base::end_long(std::coroutine_handle<> self) noexcept {
    const auto next = std::coroutine_handle<>::from_address(m_next);
    const std::uint32_t flags = own_flags();
    if ((flags & in_join) == 0) {
        self.destroy();
        return transfer(next);
    }
    join* const parent = &parent_join();
    const std::uint32_t index = index_in_join();
    if ((flags & noteworthy) != 0) parent->note_end(index);
    self.destroy();
    if ((flags & on_its_own) != 0) return transfer(parent->arrive(1));
    if ((flags & has_more) == 0) return transfer(next);
    if (parent->m_queue != this_thread_state().queue) return transfer(parent->arrive(index + 1));
    const std::coroutine_handle<> popped = parent->m_queue->pop();
    if (!parent->is_ticket(popped)) return transfer(parent->leave(index + 1, popped));
    return transfer(parent->begin(index + 1));
}

}  // namespace covey::detail
