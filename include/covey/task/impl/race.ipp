#pragma once

#include <covey/task/detail/race.hpp>
#include <covey/util/assert.hpp>

#include <functional>
#include <mutex>
#include <utility>

namespace covey::detail {

COVEY_INLINE race::race(contender* enclosing) noexcept : parent(enclosing), root(enclosing != nullptr ? enclosing->owner->root : this) {}

// A claim covers the contender's race and the enclosing ones. These require the lock of the outermost.

inline bool is_open(const contender* self) noexcept {
    return self != nullptr && self->state.load(std::memory_order_relaxed) == claim_state::open;
}

inline bool can_claim(const contender* self) noexcept {
    for (; is_open(self); self = self->owner->parent) {
        if (self->owner->holder != nullptr) return false;
    }
    return true;
}

inline void set_claim(contender* self) noexcept {
    for (; is_open(self); self = self->owner->parent) {
        COVEY_ASSERT(self->owner->holder == nullptr);
        self->owner->holder = self;
        self->state.store(claim_state::claimed, std::memory_order_relaxed);
    }
}

inline void end_claim(contender& first, claim_state next) noexcept {
    if (first.state.load(std::memory_order_relaxed) != claim_state::returning) return;
    race& root = *first.owner->root;
    woken_list woken;
    root.lock.lock();
    for (contender* self = &first; self != nullptr && self->owner->holder == self; self = self->owner->parent) {
        self->owner->holder = nullptr;
        self->state.store(next, std::memory_order_relaxed);
    }
    woken.add_all(root.refused);
    root.lock.unlock();
    woken.wake();
}

COVEY_INLINE void release_claim(contender& self) noexcept { end_claim(self, claim_state::released); }
COVEY_INLINE void reopen_claim(contender& self) noexcept { end_claim(self, claim_state::open); }

COVEY_INLINE void confirm_claim(contender& self) noexcept {
    claim_state expected = claim_state::claimed;
    self.state.compare_exchange_strong(expected, claim_state::returning, std::memory_order_relaxed);
}

COVEY_INLINE claim_outcome claim_contenders(contender* receiver, contender* sender) noexcept {
    race* low = receiver != nullptr ? receiver->owner->root : nullptr;
    race* high = sender != nullptr ? sender->owner->root : nullptr;
    if (low == high) {  // one race cannot have two winners, and the value is the receiver's
        high = nullptr;
        sender = nullptr;
    }
    if (std::less<>()(high, low)) std::swap(low, high);
    std::unique_lock<spin_lock> first;
    std::unique_lock<spin_lock> second;
    if (low != nullptr) first = std::unique_lock(low->lock);
    if (high != nullptr) second = std::unique_lock(high->lock);
    if (!can_claim(receiver)) return claim_outcome::receiver_refused;
    if (!can_claim(sender)) return claim_outcome::sender_refused;
    set_claim(receiver);
    set_claim(sender);
    return claim_outcome::granted;
}

/// Waits until a claim was released, unless the contender can claim now. Throws `stopped`.
class release_awaiter : waiter {
public:
    explicit release_awaiter(contender* self) noexcept : m_self(self) {}

    using waiter::await_ready;
    template <class Promise>
    bool await_suspend(std::coroutine_handle<Promise> self) {
        race& root = *m_self->owner->root;
        return park_unless(root.lock, root.refused, self, [this] { return can_claim(m_self); });
    }
    void await_resume() { resumed(); }

private:
    contender* m_self;
};

COVEY_INLINE task<void> acquire_claim(contender* self) {
    while (!try_claim(self)) co_await release_awaiter(self);
    confirm_claim(*self);
}

COVEY_INLINE std::shared_ptr<call_keeper> keeper_of(stop_token token) noexcept {
    for (; token.stop_possible(); token = wait_source::parent_of(token)) {
        const wait_source* const source = wait_source::of(token);
        if (source != nullptr && source->keeper != nullptr) return source->keeper;
    }
    return nullptr;
}

COVEY_INLINE std::coroutine_handle<> start_for(task<void> work, std::coroutine_handle<> parent, const task_context& context,
                                               std::uint32_t flags, std::exception_ptr& failure) noexcept {
    const auto child = work.release();
    child.promise().bind(parent, context, failure, nullptr, flags);
    context.enter();
    return child;
}

struct claiming_waiter::attempt_awaiter {
    claiming_waiter* self;
    attempt_function attempt;

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    bool await_suspend(std::coroutine_handle<Promise> coroutine) const {
        return attempt(*self, coroutine, context_of(coroutine));
    }
    void await_resume() const { self->resumed_for_retry(); }
};

COVEY_INLINE task<void> claiming_waiter::repeat(attempt_function attempt) {
    const attempt_awaiter once{this, attempt};
    for (;;) {
        co_await once;
        if (!std::exchange(m_is_refused, false)) break;
        co_await release_awaiter(m_entry);
    }
    confirm_claim(*m_entry);
}

COVEY_NOINLINE COVEY_INLINE void claiming_waiter::start_attempts(attempt_function attempt, std::coroutine_handle<> self,
                                                                 const task_context& context, std::uint32_t flags) {
    const std::coroutine_handle<> attempts = start_for(repeat(attempt), self, context, flags, m_failure);
    if ((flags & promise_base::foreign_caller) != 0) {
        resume_work(attempts, &context);
    } else {
        transfer_by_loop(attempts);
    }
}

}  // namespace covey::detail
