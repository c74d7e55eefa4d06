#pragma once

#include <covey/task/claim.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/timeout.hpp>

#include <exception>

namespace covey::detail {

/// Keeps the claim of the caller's alternative, if it holds one, while stop callbacks are registered.
class claim_guard {
public:
    explicit claim_guard(stop_token token) noexcept : m_self(wait_source::contender_of(token)) {
        claim_state expected = claim_state::returning;
        if (m_self != nullptr && !m_self->state.compare_exchange_strong(expected, claim_state::claimed)) m_self = nullptr;
    }
    claim_guard(const claim_guard&) = delete;
    claim_guard& operator=(const claim_guard&) = delete;
    ~claim_guard() {
        if (m_self != nullptr) confirm_claim(*m_self);
    }

private:
    contender* m_self;
};

struct grace_starter {
    scheduler* clock;
    stop_timer* timer;
    duration grace;
    bool* is_armed;

    void operator()() const noexcept {
        *is_armed = true;
        timer->arm(after(clock->now(), grace));
    }
};

COVEY_INLINE task<void> run_shielded(untyped_task inner, duration grace, const void* frame) {
    const task_context& outer = co_await get_context();
    // An alternative that cannot be stopped must win if it starts, or its result would be dropped.
    const contender* const entry = wait_source::contender_of(outer.stop);
    if (entry != nullptr && entry->frame == frame) co_await claim_result();
    task_context context = outer;
    context.stop = {};
    context.deadline = never;
    if (grace == duration::max() || !outer.stop.stop_possible()) {
        co_await inner.under(context);
        co_return;
    }
    if (outer.scheduler == nullptr) throw_no_scheduler("shield() with a grace period");
    const claim_guard guard(outer.stop);
    stop_source source;
    context.stop = source.get_token();
    stop_timer watchdog(*outer.scheduler, source);
    bool is_armed = false;
    std::exception_ptr failure;
    try {
        const stop_callback<grace_starter> on_stop(outer.stop, grace_starter{outer.scheduler, &watchdog, grace, &is_armed});
        co_await inner.under(context);
    } catch (...) {
        failure = std::current_exception();
    }
    if (is_armed) co_await watchdog.join();
    if (failure) rethrow(failure);
}

}  // namespace covey::detail
