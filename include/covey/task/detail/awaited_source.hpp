// The stop source of work that runs apart from its starter, and who waits for that work.
#pragma once

#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/context.hpp>
#include <covey/task/stop.hpp>

#include <atomic>
#include <cstddef>
#include <mutex>

namespace covey::detail {

/// The chain of stop sources above a coroutine says what it is part of. At this source, the chain continues with the coroutine that
/// awaits the work, if there is one. Only deadlock detection and `peerd why` read it. Thread-safe.
class awaited_source : public stop_source {
public:
    /// `tasks` is for a scope: it counts the running tasks.
    explicit awaited_source(stop_token parent = {}, const std::atomic<std::size_t>* tasks = nullptr) noexcept
        : stop_source(parent, stop_kind::awaited), m_tasks(tasks) {}

    /// For an awaiter that cannot resume before the work has ended.
    void set_awaiter(const task_context* awaiter) noexcept { m_awaiter.store(awaiter, std::memory_order_release); }

    /// For an awaiter that may leave earlier. It counts for as long as this lives.
    class awaiting {
    public:
        awaiting(awaited_source& source, const task_context& awaiter) noexcept : m_source(source), m_awaiter(&awaiter) {
            source.set_awaiter(m_awaiter);
        }
        awaiting(const awaiting&) = delete;
        awaiting& operator=(const awaiting&) = delete;
        ~awaiting() {
            const std::lock_guard lock(m_source.m_reading);
            m_source.m_awaiter.compare_exchange_strong(m_awaiter, nullptr, std::memory_order_relaxed);
        }

    private:
        awaited_source& m_source;
        const task_context* m_awaiter;
    };

    /// Returns null if nobody waits. The result is valid while the caller holds `reading()` and keeps the work from ending.
    const task_context* awaiter() const noexcept { return m_awaiter.load(std::memory_order_acquire); }
    spin_lock& reading() const noexcept { return m_reading; }
    /// Returns null unless this is the source of a scope.
    const std::atomic<std::size_t>* tasks() const noexcept { return m_tasks; }

private:
    mutable spin_lock m_reading;
    std::atomic<const task_context*> m_awaiter{nullptr};
    const std::atomic<std::size_t>* const m_tasks;
};

}  // namespace covey::detail
