// The claim that lets only one alternative of a when_any take a value. See "Claims" in the module's README.
#pragma once

#include <covey/core/time.hpp>
#include <covey/task/detail/call_keeper.hpp>
#include <covey/task/detail/waiters.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <coroutine>
#include <cstdint>
#include <exception>
#include <memory>

namespace covey::detail {

struct contender;

/// The state that the alternatives of one when_any share. Nested races use the lock and the wait queue of the outermost.
struct race {
    /// `enclosing` is the alternative that awaits this race, if it can still claim.
    explicit race(contender* enclosing) noexcept;

    contender* const parent;
    race* const root;
    contender* holder = nullptr;
    spin_lock lock;
    waiter_list refused{"a when_any"};
};

enum class claim_state : std::uint8_t {
    open,       ///< has taken nothing
    paused,     ///< runs a stream's body, whose takes do not count
    claimed,    ///< holds the claim, and keeps it across waits
    returning,  ///< holds the claim until its next cancellable wait
    released,   ///< went on after a take; it never claims again
};

/// One alternative of a race.
struct contender {
    race* owner = nullptr;
    const void* frame = nullptr;  ///< of the task that was passed to when_any
    std::atomic<claim_state> state{claim_state::open};
};

/// Gives up the claim if the contender is `returning`.
void release_claim(contender& self) noexcept;

/// The stop source under which `when_any` or `timeout` runs a task.
class wait_source : public observed_stop_source {
public:
    wait_source(stop_token parent, contender* alternative) noexcept : observed_stop_source(parent, &on_wait), m_contender(alternative) {}

    static wait_source* of(stop_token token) noexcept { return static_cast<wait_source*>(observed_stop_source::of(token)); }
    /// Returns the alternative that a coroutine with this token is the direct part of, or null.
    static contender* contender_of(stop_token token) noexcept {
        const wait_source* const source = of(token);
        return source != nullptr ? source->m_contender : nullptr;
    }

    /// For the calls that are abandoned under this source; usually null.
    std::shared_ptr<call_keeper> keeper;

private:
    static void on_wait(observed_stop_source& source) noexcept {
        if (contender* const self = static_cast<wait_source&>(source).m_contender) release_claim(*self);
    }

    contender* const m_contender;
};

/// Returns the keeper of the innermost enclosing wait that has one, or null.
std::shared_ptr<call_keeper> keeper_of(stop_token token) noexcept;

/// Begins an operation that takes a value. Returns the contender for which it must claim, or null.
inline contender* begin_take(stop_token token) noexcept {
    contender* const self = wait_source::contender_of(token);
    if (self == nullptr) [[likely]]
        return nullptr;
    release_claim(*self);
    return self->state.load(std::memory_order_relaxed) == claim_state::open ? self : nullptr;
}

enum class claim_outcome : std::uint8_t { granted, receiver_refused, sender_refused };

/// Claims for both sides of a transfer, or for neither. Either may be null. The caller may hold the lock of a channel or semaphore.
claim_outcome claim_contenders(contender* receiver, contender* sender) noexcept;
inline claim_outcome try_claim(contender* receiver, contender* sender) noexcept {
    if (receiver == nullptr && sender == nullptr) [[likely]]
        return claim_outcome::granted;
    return claim_contenders(receiver, sender);
}
inline bool try_claim(contender* self) noexcept { return try_claim(self, nullptr) == claim_outcome::granted; }

/// Called by a contender that has resumed with its claim: its next cancellable wait releases it.
void confirm_claim(contender& self) noexcept;
/// Returns the claim of a contender that took nothing, so that it can claim again.
void reopen_claim(contender& self) noexcept;
/// Waits for the claim and confirms it. Throws `stopped`.
task<void> acquire_claim(contender* self);

/// Starts a task on behalf of an awaiter, and returns the coroutine to resume. `parent` continues at its end.
std::coroutine_handle<> start_for(task<void> work, std::coroutine_handle<> parent, const task_context& context, std::uint32_t flags,
                                  std::exception_ptr& failure) noexcept;

/// A waiter that takes something, and in a race needs the claim for that.
class claiming_waiter : public waiter {
public:
    claiming_waiter() noexcept = default;
    /// Only before it is awaited.
    claiming_waiter(claiming_waiter&&) noexcept {}

    contender* entry() const noexcept { return m_entry; }
    /// Notes that a sibling holds the claim. The waiter tries again if that is released.
    void refuse() noexcept { m_is_refused = true; }

protected:
    /// Does what `await_suspend` would: completes or is refused and returns false, or parks.
    using attempt_function = bool (*)(claiming_waiter&, std::coroutine_handle<>, const task_context&);

    ~claiming_waiter() = default;

    /// The whole of `await_suspend`. Without `claims` the operation ignores races.
    template <attempt_function Attempt, class Promise>
    bool suspend(std::coroutine_handle<Promise> self, bool claims) {
        const task_context& context = context_of(self);
        if (!may_start(context)) return false;
        if (claims) m_entry = begin_take(context.stop);
        if (m_entry == nullptr) [[likely]]
            return Attempt(*this, self, context);
        start_attempts(Attempt, self, context, inherited_flags(self));
        return true;
    }
    /// The first step of `await_resume`.
    void finish() {
        resumed();
        if (m_failure) [[unlikely]]
            rethrow(m_failure);
    }
    bool has_failed() const noexcept { return static_cast<bool>(m_failure); }

private:
    struct attempt_awaiter;
    void start_attempts(attempt_function attempt, std::coroutine_handle<> self, const task_context& context, std::uint32_t flags);
    task<void> repeat(attempt_function attempt);

    contender* m_entry = nullptr;
    std::exception_ptr m_failure;
    bool m_is_refused = false;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/task/impl/race.ipp>
#endif
