// Tasks that take effect in the order in which their caller hands them over, on whichever threads they start.
#pragma once

#include <covey/task/task.hpp>

#include <array>
#include <atomic>
#include <coroutine>
#include <cstddef>
#include <cstdint>

namespace covey {
class event;
}

namespace covey::detail {

/// A task's place among the tasks of one caller for one target, such as an actor.
///
/// Code that starts tasks concurrently first submits their tickets in order. A task waits until its ticket is the first, takes effect, and
/// then leaves. A task that was not submitted goes behind those that were, and one that never starts is in no queue. The caller is an
/// actor's turn, or else all code outside of actors, so a method never waits for a task that waits for its own actor.
class order_ticket {
public:
    order_ticket() noexcept = default;
    /// For a parameter of a coroutine: the copy in the frame stores its address in `*address`.
    order_ticket(const void* target, order_ticket** address) noexcept : m_target(target), m_address(address) {}
    order_ticket(order_ticket&& parameter) noexcept : m_target(parameter.m_target) { *parameter.m_address = this; }
    order_ticket& operator=(order_ticket&&) = delete;
    ~order_ticket() { leave(); }

    /// Call it before the ticket is used.
    void set_target(const void* target) noexcept { m_target = target; }

    /// Joins the queue. The task must then start without depending on a later one.
    void submit(const actor_turn* caller) noexcept;
    /// Returns false if the task must await `wait`. Call it once.
    bool try_start(const actor_turn* caller) noexcept { return bucket().load(std::memory_order_acquire) == nullptr || is_first(caller); }
    /// Waits until the earlier tickets have left. Throws `stopped`.
    task<void> wait();
    /// Lets the next task go on. Does nothing if the ticket is in no queue.
    void leave() noexcept {
        if (m_is_queued) [[unlikely]]
            unlink();
    }

private:
    static constexpr unsigned bucket_bits = 12;
    /// A hash table of the last ticket of each queue.
    static inline constinit std::array<std::atomic<order_ticket*>, std::size_t{1} << bucket_bits> buckets{};

    /// Guarded by the bucket's mutex.
    struct links {
        const actor_turn* caller;
        order_ticket* previous;
        order_ticket* next;
        order_ticket* next_in_bucket;  // only of the last ticket
        event* waiter;
    };

    std::size_t bucket_index() const noexcept {
        const std::uint64_t address = reinterpret_cast<std::uintptr_t>(m_target);
        return (address * 0x9e3779b97f4a7c15U) >> (64 - bucket_bits);
    }
    std::atomic<order_ticket*>& bucket() const noexcept { return buckets[bucket_index()]; }
    bool is_first(const actor_turn* caller) noexcept;
    void unlink() noexcept;
    // With the mutex held:
    order_ticket* find_last(const actor_turn* caller) const noexcept;
    void link(order_ticket* last, const actor_turn* caller) noexcept;
    /// Removes this ticket from its bucket, and puts `other` there unless that is null.
    void replace_in_bucket(order_ticket* other) noexcept;

    const void* m_target = nullptr;
    bool m_is_queued = false;
    // Not initialized: most tickets never join a queue, and local calls count every store
    union {
        order_ticket** m_address;
        links m_links;
    };
};

/// Marks a task that has not started as ordered by `ticket`, which lives in its frame or in that of a task that it awaits at once. A null
/// ticket leaves it unchanged.
template <class T>
task<T> as_ordered(task<T> unstarted, order_ticket* ticket) noexcept {
    if (ticket == nullptr) return unstarted;
    const auto handle = unstarted.release();
    handle.promise().set_ticket(ticket);
    return task<T>(task<T>::handle_type::from_address(with_order_mark(handle.address())));
}

/// Returns the ticket of a task that has not started, or null. A wrapper keeps the order with `as_ordered(wrapper, ticket)`.
template <class T>
order_ticket* ticket_of(const task<T>& unstarted) noexcept {
    void* const frame = unstarted.marked_frame();
    if (!has_order_mark(frame)) return nullptr;
    return task<T>::handle_type::from_address(without_order_mark(frame)).promise().ticket();
}

/// Submits a task's ticket, if it has one. For the coroutine that is about to start the task concurrently.
template <class T>
void submit_if_ordered(const task<T>& unstarted) noexcept {
    if (order_ticket* const ticket = ticket_of(unstarted)) [[unlikely]] {
        const task_context* const caller = running_context();
        ticket->submit(caller != nullptr ? caller->turn : nullptr);
    }
}

/// Submits the tickets of the marked frames in order, and removes the marks.
void submit_frames(void** frames, std::size_t count, const task_context& caller) noexcept;

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/task/impl/ordered_task.ipp>
#endif
