// The part of a stream's promise that does not depend on its items' type.
#pragma once

#include <covey/task/detail/race.hpp>
#include <covey/task/detail/unjoined.hpp>
#include <covey/task/frame_pool.hpp>

#include <coroutine>
#include <cstdint>
#include <exception>

namespace covey::detail {

class stream_state : public recycled_frame {
public:
    const task_context& context() const noexcept { return *m_context; }
    std::uint32_t inherited_flags() const noexcept { return m_flags; }
    void unhandled_exception() noexcept {
        abort_if_unjoined();
        m_failure = std::current_exception();
    }

    /// Whether next() has nothing left to do but report the end.
    bool is_exhausted() const noexcept { return m_ended && !m_failure; }
    /// Whether next() has its result without running the body.
    bool has_result() const noexcept { return m_ended || m_is_kept; }
    bool running() const noexcept { return m_consumer != nullptr; }
    void bind(std::coroutine_handle<> consumer, const task_context& context, std::uint32_t flags) noexcept {
        m_flags = flags;
        m_consumer = consumer;
        m_context = &context;
    }

    /// next() in a when_any: runs the body unless it has a result, and then waits for the claim. If that throws `stopped`, the result is
    /// kept for the following next().
    task<void> advance_in_race(std::coroutine_handle<> body, contender* self);

protected:
    /// Consumes the result, and throws if it is no item and no end.
    void take_result() {
        m_is_kept = false;
        if (m_failure || m_is_interrupted) [[unlikely]]
            throw_result();
    }

    std::coroutine_handle<> m_consumer;  // null: suspended at a co_yield, before the first line, or at the end
    const task_context* m_context = &empty_context;
    bool m_ended = false;
    bool m_is_interrupted = false;  // by `co_yield stopped{}`

private:
    struct body_awaiter;
    [[noreturn]] void throw_result();

    bool m_is_kept = false;
    std::uint32_t m_flags = 0;  // as a task's: of who awaits
    std::exception_ptr m_failure;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/task/impl/stream_state.ipp>
#endif
