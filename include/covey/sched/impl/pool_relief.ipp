// Relief threads: they run events and control work while a long step holds the thread that would.
//
// The standby thread is not enough, because the step may run on it. Relief threads start on first use and park between steps. They poll
// and never block in the reactor, so they take no part in the wake-up protocol.
#pragma once

#include <covey/sched/detail/monitored_thread.hpp>
#include <covey/sched/impl/pool_state.hpp>

namespace covey {

COVEY_INLINE void pool::begin_long_step() noexcept {
    constexpr std::size_t max_threads = 16;
    state& s = *m_state;
    const std::size_t steps = s.long_steps.fetch_add(1, std::memory_order_seq_cst) + 1;
    if (!s.has_standby) return;
    const std::lock_guard lock(s.relief_mutex);
    if (s.stopping.load(std::memory_order_seq_cst)) return;
    // Nobody takes deferred reads and writes from a thread that is not a worker.
    if (state::worker* const self = s.this_worker(); self != nullptr && self->is_control_only()) {
        while (const std::coroutine_handle<> work = s.take_after(*self)) s.post_control(work);
    }
    for (const auto& each : s.relief) each->sleep.unpark();
    if (s.relief.size() >= std::min(steps, max_threads)) return;
    try {
        s.relief.reserve(max_threads);
        auto added = std::make_unique<state::worker>(s, *this, concurrency());
        added->owner = nullptr;
        added->thread = detail::user_thread([self = added.get()] { self->home.run_relief(*self); });
        s.relief.push_back(std::move(added));
    } catch (const std::exception&) {
        // Without a thread, control work waits for the step.
    }
}

COVEY_INLINE void pool::end_long_step() noexcept { m_state->long_steps.fetch_sub(1, std::memory_order_seq_cst); }

COVEY_INLINE void pool::state::run_relief(worker& self) noexcept {
    constexpr std::int64_t interval_ns = 1'000'000;
    const detail::monitored_thread monitored;
    detail::this_thread_state().queue = &self;
    self.runs_control = true;
    while (!stopping.load(std::memory_order_seq_cst)) {
        if (long_steps.load(std::memory_order_seq_cst) == 0 && !has_control_work()) {
            self.sleep.park();
            continue;
        }
        bool had_event = false;
        if (take_baton(self)) {
            had_event = io.poll_one() != 0;
            if ((self.has_baton || take_baton(self)) && run_memory_event()) had_event = true;
            release_baton(self);
        }
        run_control_work(self);
        if (!had_event && !has_control_work()) self.sleep.park_for(interval_ns);
    }
    detail::this_thread_state().queue = nullptr;
}

COVEY_INLINE void pool::state::stop_relief() noexcept {
    std::vector<std::unique_ptr<worker>> threads;
    {
        const std::lock_guard lock(relief_mutex);
        threads.swap(relief);
    }
    for (const auto& each : threads) {
        each->sleep.unpark();
        each->thread.join();
    }
}

}  // namespace covey
