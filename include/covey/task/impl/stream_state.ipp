#pragma once

#include <covey/core/error.hpp>
#include <covey/task/detail/stream_state.hpp>

#include <exception>
#include <string>
#include <utility>

namespace covey::detail {

/// Returns what later calls of next() throw after the body has ended with `failure`. Null for the producer's own exceptions.
inline std::exception_ptr lasting_failure(const std::exception_ptr& failure) {
    try {
        std::rethrow_exception(failure);
    } catch (const stopped&) {
        return std::make_exception_ptr(error(errc::bad_argument,
                                             "stream::next(): the stream's producer was cancelled before its end; to read a local "
                                             "generator with timeout or when_any, wrap it in covey::resumable()"));
    } catch (const error& e) {
        if (e.code() != errc::timed_out) return failure;
        // A reader that waits again after each timeout must be able to tell this from one.
        const std::string why = std::string("stream::next(): the stream has already failed: ") + e.what();
        return std::make_exception_ptr(error(errc::bad_argument, why, e.peer()));
    } catch (...) {
        return nullptr;
    }
}

COVEY_INLINE void stream_state::throw_result() {
    if (std::exchange(m_is_interrupted, false)) throw stopped{};
    std::rethrow_exception(std::exchange(m_failure, lasting_failure(m_failure)));
}

struct stream_state::body_awaiter {
    stream_state* state;
    std::coroutine_handle<> body;

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> consumer) const noexcept {
        state->bind(consumer, context_of(consumer), detail::inherited_flags(consumer));
        return transfer_from(consumer, body);
    }
    void await_resume() const noexcept {}
};

COVEY_INLINE task<void> stream_state::advance_in_race(std::coroutine_handle<> body, contender* self) {
    if (!has_result()) {
        const body_awaiter step{this, body};
        self->state.store(claim_state::paused, std::memory_order_relaxed);
        co_await step;
        self->state.store(claim_state::open, std::memory_order_relaxed);
        if (m_is_interrupted) co_return;
        m_is_kept = true;
    }
    try {
        co_await acquire_claim(self);
    } catch (const stopped&) {
        // The `stopped` that ended the body was meant for this reader, not for the next one.
        if (m_failure) {
            if (const std::exception_ptr lasting = lasting_failure(m_failure)) m_failure = lasting;
        }
        throw;
    }
}

}  // namespace covey::detail
