// Connects a background task to the handles that stop it and wait for it.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/task.hpp>

#include <memory>

namespace covey::http::detail {

/// Runs a task with another stop token than the caller's, and without its deadline.
inline task<void> with_stop_token(task<void> work, stop_token token) {
    task_context inner = co_await get_context();
    inner.stop = token;
    inner.deadline = never;
    co_await covey::detail::with_context(work, inner);
}

/// Thread-safe. It may outlive the peer.
class lifetime {
public:
    /// Returns a pointer whose last copy requests the stop.
    static std::shared_ptr<lifetime> owner_of(const std::shared_ptr<lifetime>& shared) {
        return {shared.get(), [shared](lifetime*) { shared->request_stop(); }};
    }

    void request_stop() noexcept { m_stop.request_stop(); }
    void finish() noexcept { m_finished.set(); }

    /// Returns false as soon as this or the caller is asked to stop.
    task<bool> sleep(duration time) {
        const stop_token outer = co_await get_stop_token();
        const auto forward = [this]() noexcept { request_stop(); };
        const stop_callback<decltype(forward)> forwarding(outer, forward);
        try {
            co_await with_stop_token(delay(time), m_stop.get_token());
        } catch (const stopped&) {
            co_return false;
        }
        co_return true;
    }

    static task<void> stop(std::shared_ptr<lifetime> self) {
        self->request_stop();
        co_await self->m_finished.wait();
    }

    /// Forwards the caller's stop request, and still waits for the end.
    static task<void> wait(std::shared_ptr<lifetime> self) {
        const stop_token outer = co_await get_stop_token();
        try {
            co_await self->m_finished.wait();
        } catch (const stopped&) {}
        if (!outer.stop_requested()) co_return;
        co_await with_stop_token(stop(self), stop_token());
        throw stopped{};
    }

private:
    static task<void> delay(duration time) { co_await schedule_after(time); }

    stop_source m_stop;
    event m_finished;
};

}  // namespace covey::http::detail
