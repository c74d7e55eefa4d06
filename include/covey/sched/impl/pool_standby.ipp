// The control queue, and the standby thread that keeps a pool responsive while user code holds every worker.
//
// Workers normally run the reactor and control work themselves, so a call needs no thread hop. The standby thread takes over when no
// heartbeat has changed for a millisecond and no worker is idle. It never resumes user coroutines: they go to the injection queue.
//
// Before the standby thread blocks, it publishes its state and then checks its reasons again. Whoever changes one of those reasons
// (heartbeats, `hungry`, the control queue) does so first and then reads the state. Both sides are sequentially consistent, so at least
// one of them sees the other.
#pragma once

#include <covey/sched/impl/pool_state.hpp>

#include <asio/post.hpp>

namespace covey {

COVEY_INLINE scheduler& pool::control() noexcept {
    if (m_state->has_standby) return m_state->control;
    return *this;
}

COVEY_INLINE void pool::state::post_control(std::coroutine_handle<> work) noexcept {
    const worker* const self = this_worker();
    const bool runs_it_next = self != nullptr && (self->runs_control || self->in_reactor || self->looks_in);
    if (!runs_it_next) posting.fetch_add(1, std::memory_order_relaxed);
    {
        const std::lock_guard lock(control.lock);
        control.items.push(work);
        control.size.store(control.items.size(), std::memory_order_relaxed);
    }
    if (runs_it_next) return;
    full_fence();
    if (sleepers.load(std::memory_order_relaxed) != 0) wake_one();
    interrupt_standby();
    posting.fetch_sub(1, std::memory_order_release);
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_control() noexcept {
    if (!has_control_work()) return nullptr;
    const std::lock_guard lock(control.lock);
    if (control.items.empty()) return nullptr;
    const std::coroutine_handle<> work = control.items.pop();
    control.size.store(control.items.size(), std::memory_order_relaxed);
    return work;
}

COVEY_INLINE void pool::state::run_control_work(worker& self) noexcept {
    const bool ran_control = std::exchange(self.runs_control, true);
    for (unsigned i = 0; i < max_control_streak; ++i) {
        std::coroutine_handle<> work = take_control();
        if (!work) work = take_overdue(self);
        if (!work) break;
        resume_work(work);
    }
    while (const std::coroutine_handle<> work = take_after(self)) resume_work(work);
    self.runs_control = ran_control;
}

COVEY_INLINE std::uint32_t pool::state::heartbeats() const noexcept {
    std::uint32_t total = 0;
    for (const auto& each : workers) total += each->heartbeat.load(std::memory_order_seq_cst);
    return total;
}

COVEY_INLINE void pool::state::wake_standby() noexcept {
    const standby_mode previous = standby_state.exchange(standby_mode::watching, std::memory_order_seq_cst);
    if (previous == standby_mode::parked) standby.sleep.unpark();
    if (previous == standby_mode::in_reactor) asio::post(io, [] {});
}

COVEY_INLINE void pool::state::run_standby() noexcept {
    constexpr std::int64_t interval_ns = 1'000'000;  // eight times as long raises the efficiency of 1 ms calls by only 0.01
    constexpr unsigned checks_before_parking = 4;    // waking this thread costs a worker a system call
    detail::this_thread_state().queue = &standby;
    standby.runs_control = true;
    for (unsigned quiet_checks = 0, max_checks = checks_before_parking; !stopping.load(std::memory_order_relaxed);) {
        const std::uint32_t seen = heartbeats();
        standby.sleep.park_for(interval_ns);
        if (heartbeats() != seen) {
            quiet_checks = 0;
            continue;
        }
        cover_for_workers(seen);
        if (++quiet_checks < max_checks) continue;
        quiet_checks = 0;
        standby_state.store(standby_mode::parked, std::memory_order_seq_cst);
        const bool is_covered = hungry.load(std::memory_order_seq_cst) != 0 && heartbeats() == seen;
        const time_point parked_at = steady_now()();
        if (is_covered && !stopping.load(std::memory_order_seq_cst)) standby.sleep.park();
        max_checks = steady_now()() - parked_at < long_idle_time ? checks_before_parking : 1;
        standby_state.store(standby_mode::watching, std::memory_order_relaxed);
    }
    detail::this_thread_state().queue = nullptr;
}

COVEY_INLINE void pool::state::cover_for_workers(std::uint32_t seen) noexcept {
    constexpr std::chrono::milliseconds max_wait{100};  // a worker that was only preempted may defer a write without a heartbeat
    const auto are_held = [&] {
        return hungry.load(std::memory_order_seq_cst) == 0 && heartbeats() == seen && !stopping.load(std::memory_order_relaxed);
    };
    for (;;) {
        run_control_work(standby);
        if (!are_held() || !take_baton(standby)) break;

        standby_state.store(standby_mode::in_reactor, std::memory_order_seq_cst);
        full_fence();
        if (!leave_memory() && !has_control_work() && are_held()) {
            io.run_one_for(max_wait);
        } else {
            io.poll_one();
        }
        standby_state.store(standby_mode::watching, std::memory_order_relaxed);
        if (standby.has_baton || take_baton(standby)) run_memory_event();
        release_baton(standby);
    }
    // A worker may have parked because this thread had the reactor.
    full_fence();
    if (sleepers.load(std::memory_order_relaxed) != 0 && (has_control_work() || !baton.load(std::memory_order_relaxed))) wake_one();
}

}  // namespace covey
