// Where the writer of a stream waits for credit.
#pragma once

#include <covey/call/detail/credit.hpp>
#include <covey/task/detail/waiters.hpp>

#include <coroutine>
#include <mutex>

namespace covey::detail {

/// Credit comes from the thread that reads the link, and is spent by the one coroutine that writes the stream. Thread-safe.
class credit_gate {
public:
    /// False: too much; see credit_account.
    [[nodiscard]] bool grant(stream_credit more) noexcept {
        woken_list woken;
        const bool good = grant(more, woken);
        woken.wake();
        return good;
    }
    /// The same for who holds a lock: the writer, if it waits, is in `woken`.
    [[nodiscard]] bool grant(stream_credit more, woken_list& woken) noexcept {
        const std::lock_guard lock(m_lock);
        const bool good = m_account.grant(more);
        if (m_account.may_send()) woken.add_all(m_waiters);
        return good;
    }
    void spend(std::size_t bytes) noexcept {
        const std::lock_guard lock(m_lock);
        m_account.spend(bytes);
    }

    class [[nodiscard("nobody waits until this is awaited")]] wait_awaiter : waiter {
    public:
        explicit wait_awaiter(credit_gate& g) noexcept : m_gate(g) {}

        using waiter::await_ready;
        template <class Promise>
        bool await_suspend(std::coroutine_handle<Promise> self) {
            const task_context& context = context_of(self);
            if (!may_start(context)) return false;
            credit_gate& g = m_gate;
            g.m_lock.lock();
            if (g.m_account.may_send()) {
                g.m_lock.unlock();
                return false;
            }
            return park(g.m_lock, g.m_waiters, self, context);
        }
        void await_resume() { resumed(); }

    private:
        credit_gate& m_gate;
    };
    /// `co_await gate.wait()`: goes on when an item may be sent. Throws `stopped`.
    wait_awaiter wait() noexcept { return wait_awaiter(*this); }

private:
    spin_lock m_lock;
    credit_account m_account;
    waiter_list m_waiters{"a stream that is written"};
};

}  // namespace covey::detail
