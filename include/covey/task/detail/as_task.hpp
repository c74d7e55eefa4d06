// Turns any awaitable into a task.
#pragma once

#include <covey/task/task.hpp>

#include <concepts>
#include <coroutine>
#include <memory>
#include <type_traits>
#include <utility>

namespace covey::detail {

template <class Awaitable>
decltype(auto) awaiter_of(Awaitable&& wait) {
    if constexpr (requires { std::forward<Awaitable>(wait).operator co_await(); }) {
        return std::forward<Awaitable>(wait).operator co_await();
    } else {
        return std::forward<Awaitable>(wait);
    }
}
template <class Awaitable>
using await_result = decltype(detail::awaiter_of(std::declval<Awaitable>()).await_resume());

/// `Awaitable` is a reference for an lvalue.
template <class Awaitable>
concept awaitable = requires { typename await_result<Awaitable>; };

template <class Awaitable>
concept task_rvalue = awaitable<Awaitable> && std::derived_from<Awaitable, task<await_result<Awaitable>>>;

template <class Awaitable>
task<await_result<Awaitable>> as_task(Awaitable wait) {
    co_return co_await std::move(wait);
}

template <class Awaitable>
task<await_result<Awaitable&>> await_lvalue(Awaitable* wait) {
    Awaitable& named = *wait;
    co_return co_await named;
}

/// Returns the task that `timeout` or `when_any` runs for an argument. It owns an rvalue and refers to an lvalue. An awaiter that
/// behaves differently there has a member `to_alternative()`.
template <awaitable Awaitable>
task<await_result<Awaitable>> alternative(Awaitable&& wait) {
    if constexpr (task_rvalue<Awaitable>) {
        return std::forward<Awaitable>(wait);
    } else if constexpr (requires { wait.to_alternative(); }) {
        return wait.to_alternative();
    } else if constexpr (std::is_lvalue_reference_v<Awaitable>) {
        return detail::await_lvalue(std::addressof(wait));
    } else {
        return detail::as_task(std::forward<Awaitable>(wait));
    }
}

/// An awaiter that owns the task that it awaits.
template <class T>
class owning_awaiter {
public:
    explicit owning_awaiter(task<T> work) noexcept : m_work(std::move(work)), m_awaiter(m_work) {}

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> parent) noexcept {
        return m_awaiter.await_suspend(parent);
    }
    T await_resume() { return m_awaiter.await_resume(); }

private:
    task<T> m_work;
    task_awaiter<T> m_awaiter;
};

}  // namespace covey::detail
