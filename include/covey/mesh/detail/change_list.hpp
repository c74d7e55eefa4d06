// Waiting for the membership to change.
#pragma once

#include <covey/task/detail/waiters.hpp>

#include <coroutine>
#include <cstdint>
#include <mutex>

namespace covey::detail {

/// Coroutines that wait for the next change of the membership. Thread-safe.
class change_list {
public:
    class awaiter : waiter {
    public:
        /// Waits until there were more than `seen` changes. Throws `stopped`.
        awaiter(change_list& list, std::uint64_t seen) noexcept : m_list(list), m_seen(seen) {}

        using waiter::await_ready;
        template <class Promise>
        bool await_suspend(std::coroutine_handle<Promise> self) {
            return park_unless(m_list.m_lock, m_list.m_waiting, self, [this] { return m_list.m_count > m_seen || m_list.m_is_closed; });
        }
        void await_resume() { resumed(); }

    private:
        change_list& m_list;
        const std::uint64_t m_seen;
    };

    /// How many changes there were.
    std::uint64_t count() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_count;
    }
    void changed() noexcept {
        woken_list woken;
        m_lock.lock();
        ++m_count;
        woken.add_all(m_waiting);
        m_lock.unlock();
        woken.wake();
    }
    /// Ends all waits, now and later.
    void close() noexcept {
        woken_list woken;
        m_lock.lock();
        m_is_closed = true;
        woken.add_all(m_waiting);
        m_lock.unlock();
        woken.wake();
    }
    bool is_closed() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_is_closed;
    }

private:
    bool m_is_closed = false;
    mutable spin_lock m_lock;
    std::uint64_t m_count = 0;
    waiter_list m_waiting{"a list of changes"};
};

}  // namespace covey::detail
