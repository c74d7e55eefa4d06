// How coroutines are linked: a promise knows what goes on after it, and a join counts children that run beside each other.
#pragma once

#include <covey/task/context.hpp>
#include <covey/task/detail/outcome.hpp>
#include <covey/task/frame_pool.hpp>
#include <covey/task/local_queue.hpp>
#include <covey/task/work.hpp>

#include <atomic>
#include <coroutine>
#include <cstdint>
#include <exception>
#include <new>
#include <utility>

namespace covey::detail {

class join;
class order_ticket;

// NOLINTBEGIN(performance-no-int-to-ptr)
/// A task marks the address of its frame if it has an order_ticket, so that other tasks need no field for that. @{
inline bool has_order_mark(const void* frame) noexcept { return (reinterpret_cast<std::uintptr_t>(frame) & 1) != 0; }
inline void* with_order_mark(void* frame) noexcept { return reinterpret_cast<void*>(reinterpret_cast<std::uintptr_t>(frame) | 1); }
inline void* without_order_mark(void* frame) noexcept {
    return reinterpret_cast<void*>(reinterpret_cast<std::uintptr_t>(frame) & ~std::uintptr_t{1});
}
/// @}
// NOLINTEND(performance-no-int-to-ptr)

/// The part of a task's promise that does not depend on its type.
///
/// A task that ends destroys its frame itself and leaves what goes on after it to the loop of resume_work, which costs
/// less than to suspend once more and be destroyed by the awaiter. Where it must not (nobody's loop runs, or others may go on
/// before the frame is gone) it takes the long way: suspend, be destroyed, and only then let the others know.
class promise_base : public recycled_frame {
public:
    promise_base() noexcept {}  // whoever starts it fills everything in, and nobody asks before
    const task_context& context() const noexcept { return *m_context; }

    /// Whoever starts it enters its context for it.
    std::suspend_always initial_suspend() const noexcept { return {}; }

    /// Keeps nothing, for what it kept would be written to the frame at the end of each task.
    struct final_awaiter {
        [[gnu::always_inline]] bool await_ready() const noexcept { return !this_thread_state().ends_long; }
        template <class Promise>
        std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> self) const noexcept {
            this_thread_state().ends_long = false;
            return self.promise().end_long(self);
        }
        void await_resume() const noexcept {}
    };
    [[gnu::always_inline]] final_awaiter final_suspend() noexcept {
        if (!end_short()) [[unlikely]]
            this_thread_state().ends_long = true;
        return {};
    }

    /// For whoever awaits this task alone: `next` goes on at its end. It has left its value in the slot then, or the
    /// exception in `failure`.
    void bind(std::coroutine_handle<> next, const task_context& context, std::exception_ptr& failure, void* value,
              std::uint32_t flags = 0) noexcept {
        m_next = next.address();
        m_context = &context;
        m_failure = &failure;
        m_value = value;
        m_index_and_flags = flags;
    }

    /// Only before it starts, and only if its task has the order mark. @{
    void set_ticket(order_ticket* ticket) noexcept { m_value = ticket; }
    order_ticket* ticket() const noexcept { return static_cast<order_ticket*>(m_value); }
    /// @}

    /// Resumed by code that expects to be returned to only afterwards: the loop of resume_work is below that on the stack.
    static constexpr std::uint32_t foreign_caller = 16;
    /// What goes from the coroutine that awaits to the one that is awaited.
    std::uint32_t inherited_flags() const noexcept { return own_flags() & foreign_caller; }
    void unhandled_exception() noexcept;  // not inlined, as end_long: it would be in every coroutine

private:
    friend class join;
    template <class T>
    friend class task_promise;
    // The way out that is taken most is that of an awaited task and of the last child in line, then that of children before it.
    static constexpr std::uint32_t in_join = 1;     // otherwise, somebody awaits it alone
    static constexpr std::uint32_t has_more = 2;    // it is in line, and others come after it
    static constexpr std::uint32_t on_its_own = 4;  // it was stolen
    static constexpr std::uint32_t noteworthy = 8;  // its end may decide about the others

    std::uint32_t own_flags() const noexcept { return static_cast<std::uint32_t>(m_index_and_flags); }
    /// Only for a child of a join. @{
    std::uint32_t index_in_join() const noexcept { return static_cast<std::uint32_t>(m_index_and_flags >> 32); }
    join& parent_join() const noexcept;
    /// @}
    bool end_short() noexcept;
    std::coroutine_handle<> end_long(std::coroutine_handle<> self) noexcept;

    // In an order in which compilers do not store neighbours as one vector, which takes more instructions than it saves.
    void* m_next;                     // the coroutine that awaits, or the next child in line
    std::uint64_t m_index_and_flags;  // the high and low half, written by one store
    const task_context* m_context;
    void* m_value;                  // the slot for it
    std::exception_ptr* m_failure;  // unused in a join
};

/// The context and the manner of the coroutine that awaits.
template <class Promise>
inline constexpr bool is_ours = requires(const Promise& p) { p.inherited_flags(); };
template <class Promise>
std::uint32_t inherited_flags(std::coroutine_handle<Promise> awaiting) noexcept {
    if constexpr (is_ours<Promise>) {
        return awaiting.promise().inherited_flags();
    } else {
        return promise_base::foreign_caller;
    }
}

/// What `await_suspend` of a coroutine returns to continue with `next`. Whoever resumed a coroutine of another library may
/// wait until that has done what it can, so a handle that is left to a loop must not be left to one below that on the stack.
template <class Promise>
std::coroutine_handle<> transfer_from(std::coroutine_handle<Promise>, std::coroutine_handle<> next) noexcept {
#if !COVEY_ALWAYS_JUMPS
    if constexpr (!is_ours<Promise>) {
        resume_work(next, this_thread_state().context);
        return std::noop_coroutine();
    }
#endif
    return transfer(next);
}

/// Children that run beside each other, and the parent that goes on after the last of them. Lives in the parent's frame
/// from the await on.
///
/// The parent goes on into the first child, and for each of the others it pushes a ticket to its worker's queue. All tickets
/// are alike: the join itself, which looks like a coroutine. At the end of a child the worker takes a ticket back if nobody
/// stole it, and goes on with the next child, which is then "in line" as the first is. Who steals a ticket takes the last child
/// that has not begun: there are as many children between the two ends as there are tickets, so they never meet. Exactly
/// one child in line is at work at any moment, so nothing about the line is atomic, and a join that loses no ticket costs no
/// atomic operation. Stolen children arrive at an atomic counter, and where the line breaks, it arrives there for all its children
/// at once. (To pay for a join only after a steal is the idea of the split counter in C. Williams and J. Elliott, "Libfork:
/// portable continuation-stealing with stackless coroutines", 2024; here it is the children that are stolen, so ordinary
/// lazy tasks can be joined.)
///
/// A join is also the context of its children, so a child needs one pointer for both. Its cost is mostly the number of stores it makes.
class join : work_item, task_context {
public:
    /// `children` are the frames of tasks that have not started. Each must be adopted before the join starts. `arrivals` counts the
    /// children and whoever else arrives.
    join(void* const* children, std::uint32_t count, std::uint32_t arrivals, std::coroutine_handle<> parent,
         const task_context& context) noexcept
        : work_item(&run_stolen),
          task_context(context),
          m_count(count),
          m_left(arrivals),
          m_children(children),
          m_parent(parent),
          m_parent_context(&context),
          m_stop(context.stop, stop_kind::join) {
        scheduler = alone(context.scheduler);  // one wide load of this and the token would stall on the parent's two recent stores
        stop = m_stop.get_token();
    }
    ~join() {}  // the failure is gone by then

    /// The flag for a join whose first end stops the other children.
    static constexpr std::uint32_t stop_at_first = promise_base::noteworthy;

    /// Links child `index` to this join, as if no child will be stolen. `next` is the following child, or the parent after the last one.
    /// The child writes its result to `value`. Linking all children up front makes most of these constants for a fixed-size join.
    [[gnu::always_inline]] void adopt(void* child, std::uint32_t index, bool is_last, void* next, void* value,
                                      std::uint32_t flags) noexcept {
        promise_base& promise = promise_in(child);
        promise.m_next = next;
        promise.m_index_and_flags = std::uint64_t{index} << 32 | flags | promise_base::in_join | (is_last ? 0 : promise_base::has_more);
        promise.m_context = this;
        promise.m_value = value;
    }

    /// Offers all children but the first, which the caller must resume next. The join cannot end before that. `count` repeats the number
    /// of children, so that compilers see where it is a constant.
    [[gnu::always_inline]] void start(std::uint32_t count) noexcept {
        local_queue* const mine = queue();
        if (mine == nullptr) [[unlikely]]
            return start_without_queue();
        m_queue = mine;
        enter();
        mine->push_copies(handle(), count - 1);
    }

    /// For a fork, which is a join of two: starts the only child; its parent comes later.
    void fork() noexcept {
        m_queue = queue();
        if (m_queue == nullptr) return offer_elsewhere();
        m_queue->push(handle());
    }
    /// The parent is there. Returns what it transfers to: the child if nobody has stolen it, itself if that has ended.
    std::coroutine_handle<> await_child(std::coroutine_handle<> parent) noexcept {
        m_parent = parent;
        if (m_queue == nullptr || m_queue != this_thread_state().queue) return arrive(1);
        const std::coroutine_handle<> popped = m_queue->pop();
        if (is_ticket(popped)) {
            promise_in(m_children[0]).m_next = parent.address();
            return begin(0);
        }
        if (popped) m_queue->push(popped);
        return arrive(1);
    }

    void request_stop() noexcept { m_stop.request_stop(); }

    /// The child that ended first, or that failed first where the others are not stopped at the first end. There is one.
    std::uint32_t first() const noexcept { return (m_first.load(std::memory_order_relaxed) >> 1) - 1; }
    /// Called once, when the parent resumes: restores its context, destroys the join and rethrows the first failure.
    [[gnu::always_inline]] void finish() {
        m_parent_context->enter();
        if ((m_first.load(std::memory_order_relaxed) & failed) != 0) [[unlikely]]
            destroy_and_rethrow();
        this->~join();
    }

private:
    friend class promise_base;
    static constexpr std::uint32_t failed = 1;

    /// The queue to use, if this thread has one of the scheduler's.
    local_queue* queue() const noexcept {
        local_queue* const mine = this_thread_state().queue;
        return mine != nullptr && mine->owner == scheduler ? mine : nullptr;
    }
    bool is_ticket(std::coroutine_handle<> popped) noexcept { return popped == handle(); }

    /// Promises of all task types have the same layout and the same offset in their frames.
    static promise_base& promise_in(void* frame) noexcept { return std::coroutine_handle<promise_base>::from_address(frame).promise(); }
    std::coroutine_handle<> begin(std::uint32_t i) noexcept {
        enter();
        return std::coroutine_handle<>::from_address(m_children[i]);
    }
    std::coroutine_handle<> begin_on_its_own(std::uint32_t i) noexcept {
        promise_in(m_children[i]).m_index_and_flags |= promise_base::on_its_own;
        return begin(i);
    }

    /// What resuming a ticket does, wherever that is.
    static void run_stolen(work_item* item) {
        join& self = *static_cast<join*>(item);
        thread_state& thread = this_thread_state();
        if (thread.next != thread.nothing) return resume_work(self.handle());
        thread.leave_to_loop(self.begin_on_its_own(self.m_count - 1 - self.m_stolen.fetch_add(1, std::memory_order_relaxed)));
    }
    COVEY_NOINLINE void start_without_queue() noexcept {
        m_queue = nullptr;
        for (std::uint32_t i = 1; i < m_count; ++i) offer_elsewhere();
        begin_on_its_own(0);
    }
    COVEY_NOINLINE void offer_elsewhere() noexcept {
        if (scheduler != nullptr) {
            scheduler->post(handle());
        } else {
            resume_work(handle());
        }
    }

    bool is_last_arrival(std::uint32_t count) noexcept { return m_left.fetch_sub(count, std::memory_order_acq_rel) == count; }
    std::coroutine_handle<> arrive(std::uint32_t count) noexcept {
        if (!is_last_arrival(count)) return std::noop_coroutine();
        const bool is_elsewhere = m_queue != nullptr && m_queue != this_thread_state().queue;
        return is_elsewhere && m_queue->take_back(m_parent) ? std::noop_coroutine() : m_parent;
    }
    /// The line ends after `count` children, for the next was stolen. `other` was in the queue instead, if anything was.
    std::coroutine_handle<> leave(std::uint32_t count, std::coroutine_handle<> other) noexcept {
        if (!other) return arrive(count);
        local_queue& queue = *m_queue;
        if (!is_last_arrival(count)) return other;
        queue.push(other);
        return m_parent;
    }

    /// A child ended, or failed, and it may be the first. Who is first stops the others.
    bool note(std::uint32_t i, std::uint32_t how) noexcept {
        std::uint32_t none = 0;
        return m_first.compare_exchange_strong(none, ((i + 1) << 1) | how, std::memory_order_relaxed);
    }
    void note_end(std::uint32_t i) noexcept {
        if (note(i, 0)) m_stop.request_stop();
    }
    void note_failure(std::uint32_t i) noexcept {
        if (!note(i, failed)) return;
        ::new (static_cast<void*>(&m_failure)) std::exception_ptr(std::current_exception());
        m_stop.request_stop();
    }
    [[noreturn]] COVEY_NOINLINE void destroy_and_rethrow() {
        const std::exception_ptr failure = std::move(m_failure);
        m_failure.~exception_ptr();
        this->~join();
        std::rethrow_exception(failure);
    }

    // Neighbours that begin with the same constant are one store.
    std::uint32_t m_count;
    std::atomic<std::uint32_t> m_left;       // arrivals that are still to come, but for those of children that ended in line
    std::atomic<std::uint32_t> m_stolen{0};  // children that were begun from the other end
    std::atomic<std::uint32_t> m_first{0};   // one more than the number of that child, and whether it failed; 0: none yet
    void* const* m_children;
    std::coroutine_handle<> m_parent;
    const task_context* m_parent_context;
    local_queue* m_queue;  // where the tickets were pushed
    union {
        std::exception_ptr m_failure;  // of that child
    };
    stop_source m_stop;
};

inline join& promise_base::parent_join() const noexcept { return static_cast<join&>(const_cast<task_context&>(*m_context)); }

[[gnu::always_inline]] inline bool promise_base::end_short() noexcept {
    thread_state& thread = this_thread_state();
    if (thread.next != thread.nothing) [[unlikely]]
        return false;
    if (own_flags() > in_join) {
        // A child that suspended may end on another thread, whose queue does not hold its join's tickets.
        if (own_flags() != (in_join | has_more) || thread.queue != parent_join().m_queue) [[unlikely]]
            return false;
        if (!thread.queue->try_pop(parent_join().handle())) [[unlikely]]
            return false;
        if (thread.context != m_context) [[unlikely]]
            m_context->enter();  // the next child has the same context
    }
    thread.leave_to_loop(std::coroutine_handle<>::from_address(m_next));
    return true;
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/task/impl/promise.ipp>
#endif
