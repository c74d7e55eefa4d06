#pragma once

#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/event.hpp>

#include <array>
#include <mutex>
#include <span>

namespace covey::detail {

inline std::mutex& order_mutex(std::size_t bucket) noexcept {
    static constinit std::array<std::mutex, 64> all;
    return all[bucket % all.size()];
}

COVEY_INLINE order_ticket* order_ticket::find_last(const actor_turn* caller) const noexcept {
    order_ticket* last = bucket().load(std::memory_order_relaxed);
    while (last != nullptr && (last->m_target != m_target || last->m_links.caller != caller)) last = last->m_links.next_in_bucket;
    return last;
}

COVEY_INLINE void order_ticket::replace_in_bucket(order_ticket* other) noexcept {
    order_ticket* rest = m_links.next_in_bucket;
    if (other != nullptr) other->m_links.next_in_bucket = std::exchange(rest, other);
    order_ticket* before = bucket().load(std::memory_order_relaxed);
    if (before == this) return bucket().store(rest, std::memory_order_release);
    while (before->m_links.next_in_bucket != this) before = before->m_links.next_in_bucket;
    before->m_links.next_in_bucket = rest;
}

COVEY_INLINE void order_ticket::link(order_ticket* last, const actor_turn* caller) noexcept {
    m_links = links{.caller = caller, .previous = last, .next = nullptr, .next_in_bucket = nullptr, .waiter = nullptr};
    m_is_queued = true;
    if (last != nullptr) {
        last->m_links.next = this;
        last->replace_in_bucket(this);
    } else {
        m_links.next_in_bucket = bucket().load(std::memory_order_relaxed);
        bucket().store(this, std::memory_order_release);
    }
}

COVEY_INLINE void order_ticket::submit(const actor_turn* caller) noexcept {
    if (m_is_queued) return;
    const std::lock_guard lock(order_mutex(bucket_index()));
    link(find_last(caller), caller);
}

COVEY_INLINE bool order_ticket::is_first(const actor_turn* caller) noexcept {
    const std::lock_guard lock(order_mutex(bucket_index()));
    if (m_is_queued) return m_links.previous == nullptr;
    order_ticket* const last = find_last(caller);
    if (last != nullptr) link(last, caller);
    return last == nullptr;
}

COVEY_INLINE task<void> order_ticket::wait() {
    struct registration {
        ~registration() {
            const std::lock_guard lock(order_mutex(ticket->bucket_index()));  // the event is set under this lock
            ticket->m_links.waiter = nullptr;
        }
        order_ticket* ticket;
    };
    event is_at_front;
    {
        const std::lock_guard lock(order_mutex(bucket_index()));
        if (m_links.previous == nullptr) co_return;
        m_links.waiter = &is_at_front;
    }
    const registration registered{this};
    co_await is_at_front.wait();
}

COVEY_INLINE void order_ticket::unlink() noexcept {
    const std::lock_guard lock(order_mutex(bucket_index()));
    m_is_queued = false;
    order_ticket* const previous = m_links.previous;
    order_ticket* const next = m_links.next;
    if (previous != nullptr) previous->m_links.next = next;
    if (next == nullptr) return replace_in_bucket(previous);
    next->m_links.previous = previous;
    if (previous == nullptr && next->m_links.waiter != nullptr) next->m_links.waiter->set();
}

COVEY_NOINLINE COVEY_INLINE void submit_frames(void** frames, std::size_t count, const task_context& caller) noexcept {
    for (void*& frame : std::span(frames, count)) {
        if (!has_order_mark(frame)) continue;
        frame = without_order_mark(frame);
        if (caller.scheduler == nullptr) continue;  // nothing can wait there
        std::coroutine_handle<promise_base>::from_address(frame).promise().ticket()->submit(caller.turn);
    }
}

}  // namespace covey::detail
