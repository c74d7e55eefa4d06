// Threads that run user code, with as much stack as the main thread may use.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/function.hpp>

#include <cstddef>
#include <utility>

#include <pthread.h>

namespace covey::detail {

/// Like std::thread, but its stack follows the limit `stack_bytes`, or else RLIMIT_STACK. std::thread gets only 2 MiB when that is
/// unlimited, and one guard page, which a large frame jumps over. It must be joined before it is destroyed or assigned to.
class user_thread {
public:
    user_thread() noexcept = default;
    /// Throws std::system_error.
    explicit user_thread(unique_function<void()> body);
    user_thread(user_thread&& other) noexcept : m_handle(other.m_handle), m_is_joinable(std::exchange(other.m_is_joinable, false)) {}
    user_thread& operator=(user_thread&& other) noexcept {
        m_handle = other.m_handle;
        m_is_joinable = std::exchange(other.m_is_joinable, false);
        return *this;
    }
    ~user_thread() = default;

    bool joinable() const noexcept { return m_is_joinable; }
    bool is_current() const noexcept { return m_is_joinable && ::pthread_equal(m_handle, ::pthread_self()) != 0; }
    pthread_t native_handle() const noexcept { return m_handle; }
    void join() noexcept;

private:
    pthread_t m_handle{};
    bool m_is_joinable = false;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/sched/impl/user_thread.ipp>
#endif
