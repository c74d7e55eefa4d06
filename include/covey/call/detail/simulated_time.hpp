// The time that a call takes in a simulation, where computing would otherwise take none.
#pragma once

#include <covey/core/simulated_system.hpp>
#include <covey/task/context.hpp>

#include <coroutine>

namespace covey::detail {

inline bool is_simulated() noexcept { return simulated_system::current() != nullptr; }

/// Awaited in a simulation, after a function has returned.
class spend_simulated_time {
public:
    explicit spend_simulated_time(const function_entry* function) noexcept : m_function(function) {}

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    bool await_suspend(std::coroutine_handle<Promise> self) {
        m_context = &context_of(self);
        return simulated_system::current()->spend_call_time(*m_function, self);
    }
    void await_resume() const noexcept { m_context->enter(); }

private:
    const function_entry* m_function;
    const task_context* m_context = nullptr;
};

}  // namespace covey::detail
