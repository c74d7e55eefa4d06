#pragma once

#include <covey/core/error.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/task/local_queue.hpp>
#include <covey/task/sync_wait.hpp>

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <new>
#include <utility>

namespace covey::detail {

/// Counts the workers of each scheduler that wait for a task of that scheduler. Thread-safe.
class blocked_workers {
public:
    static blocked_workers& all() {
        static auto* const instance = new blocked_workers;  // workers may outlive static objects
        return *instance;
    }
    void add(const scheduler& of) {
        const std::lock_guard lock(m_mutex);
        const auto known = m_counts.find(&of);
        if ((known != m_counts.end() ? known->second : 0) + 1 >= of.concurrency())
            throw error(errc::deadlock_suspected,
                        "sync_wait() would block the last free worker of the scheduler that must run the task: co_await the task instead");
        ++m_counts[&of];
    }
    void remove(const scheduler& of) noexcept {
        const std::lock_guard lock(m_mutex);
        const auto known = m_counts.find(&of);
        if (--known->second == 0) m_counts.erase(known);
    }

private:
    std::mutex m_mutex;  // guards the counts
    std::map<const scheduler*, unsigned> m_counts;
};

struct sync_wait_event::state {
    const scheduler* blocked = nullptr;  // whose worker waits
    std::mutex mutex;
    std::condition_variable condition;
    bool is_done = false;
};

COVEY_INLINE sync_wait_event::state& sync_wait_event::get() noexcept { return *std::launder(reinterpret_cast<state*>(m_room)); }

COVEY_INLINE sync_wait_event::sync_wait_event(scheduler& on)
    : work_item([](work_item* self) { static_cast<sync_wait_event*>(self)->notify(); }) {
    static_assert(sizeof(state) <= sizeof m_room && alignof(state) <= 16);
    const task_context* const running = running_context();
    if (running != nullptr && running->scheduler == &on) refuse_if_simulated("block in sync_wait(): co_await the task instead");
    const local_queue* const queue = this_thread_state().queue;
    const bool is_worker = queue != nullptr && queue->owner == &on;
    if (is_worker) blocked_workers::all().add(on);
    ::new (static_cast<void*>(m_room)) state;
    if (is_worker) get().blocked = &on;
}
COVEY_INLINE sync_wait_event::~sync_wait_event() { std::destroy_at(&get()); }

COVEY_INLINE void sync_wait_event::wait() {
    state& s = get();
    std::unique_lock lock(s.mutex);
    s.condition.wait(lock, [&s] { return s.is_done; });
}

COVEY_INLINE void sync_wait_event::notify() noexcept {
    // Under the lock: the waiter destroys this object as soon as it can take it.
    state& s = get();
    if (s.blocked != nullptr) blocked_workers::all().remove(*s.blocked);
    const std::lock_guard lock(s.mutex);
    s.is_done = true;
    s.condition.notify_all();
}

}  // namespace covey::detail
