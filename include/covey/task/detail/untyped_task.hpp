// Lets code that is compiled once await a task of any result type.
#pragma once

#include <covey/task/task.hpp>

#include <coroutine>
#include <exception>
#include <utility>

namespace covey::detail {

/// A task that has not started, and the slot for its value. Awaiting it fills the slot or throws the task's exception.
class [[nodiscard]] untyped_task {
public:
    untyped_task() noexcept = default;
    /// `value` must outlive the task.
    template <class T>
    untyped_task(task<T>&& typed, slot<T>& value) noexcept : m_value(&value) {
        const auto handle = typed.release();
        m_handle = handle;
        m_promise = &handle.promise();
    }
    untyped_task(untyped_task&& other) noexcept
        : m_handle(std::exchange(other.m_handle, nullptr)), m_promise(other.m_promise), m_value(other.m_value) {}
    untyped_task& operator=(untyped_task&&) = delete;
    ~untyped_task() {
        if (m_handle) m_handle.destroy();
    }

    explicit operator bool() const noexcept { return static_cast<bool>(m_handle); }
    const void* frame() const noexcept { return m_handle.address(); }

    class awaiter {
    public:
        awaiter(untyped_task& child, const task_context* context) noexcept : m_child(&child), m_context(context) {}

        bool await_ready() const noexcept { return false; }
        template <class Promise>
        std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> parent) noexcept {
            m_parent_context = &context_of(parent);
            const task_context& context = m_context != nullptr ? *m_context : *m_parent_context;
            m_child->m_promise->bind(parent, context, m_failure, m_child->m_value, inherited_flags(parent));
            context.enter();
            return transfer_from(parent, std::exchange(m_child->m_handle, nullptr));
        }
        void await_resume() const {
            if (m_context != nullptr) m_parent_context->enter();
            if (m_failure) rethrow(m_failure);
        }

    private:
        untyped_task* m_child;
        const task_context* m_context;  // null: the parent's
        const task_context* m_parent_context = nullptr;
        std::exception_ptr m_failure;
    };

    awaiter operator co_await() && noexcept { return {*this, nullptr}; }
    /// Awaits it under another context, which must outlive the task.
    awaiter under(const task_context& context) noexcept { return {*this, &context}; }

private:
    std::coroutine_handle<> m_handle;
    promise_base* m_promise = nullptr;
    void* m_value = nullptr;
};

}  // namespace covey::detail
