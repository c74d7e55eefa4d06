#pragma once

#include <covey/core/error.hpp>
#include <covey/sched/detail/monitored_thread.hpp>
#include <covey/sched/impl/pool_state.hpp>
#include <covey/task/work.hpp>

#include <pthread.h>
#include <sched.h>

#include <string>
#include <string_view>

namespace covey {

namespace detail {

inline void pin(const user_thread& thread, unsigned cpu) {
    cpu_set_t mask;
    CPU_ZERO(&mask);
    if (cpu < CPU_SETSIZE) CPU_SET(cpu, &mask);
    if (pthread_setaffinity_np(thread.native_handle(), sizeof mask, &mask) != 0) {
        throw error(errc::bad_argument, "a worker cannot be pinned to CPU " + std::to_string(cpu) + ": this process may not run there");
    }
}

}  // namespace detail

// ---- queues

COVEY_INLINE void pool::state::post(std::coroutine_handle<> work) noexcept {
    worker* const self = this_worker();
    if (self == nullptr || self->is_control_only() || (self->looks_in && hungry.load(std::memory_order_relaxed) != 0)) {
        inject(work, position::back);
    } else if (self->looks_in) {
        self->brought.push_back(work);  // nobody would take it before it is shared
    } else if (self->in_reactor && !self->next) {
        self->next = work;
    } else if (!hand.put(work)) {
        self->push(work);
    }
}

COVEY_INLINE void pool::state::post_last(std::coroutine_handle<> work) noexcept {
    worker* const self = this_worker();
    if (self != nullptr && self->looks_in && hungry.load(std::memory_order_relaxed) == 0) {
        self->brought_last.push_back(work);
        return;
    }
    inject(work, self != nullptr && self->is_control_only() ? position::last : position::back);
}

COVEY_INLINE void pool::state::inject(std::coroutine_handle<> work, position where) noexcept {
    // What is posted may run, and whoever waits for it destroy the pool, before a thread of somebody else's is out of here.
    posting.fetch_add(1, std::memory_order_relaxed);
    {
        const std::lock_guard lock(injection_lock);
        injection.push(work, where);
        injected.store(injection.size(), std::memory_order_relaxed);
    }
    full_fence();
    if (sleepers.load(std::memory_order_relaxed) != 0) wake_one();
    posting.fetch_sub(1, std::memory_order_release);
}

COVEY_INLINE void pool::state::share_brought(worker& self) noexcept {
    const std::size_t n = self.brought.size() + self.brought_last.size();
    if (n == 0) return;
    {
        const std::lock_guard lock(injection_lock);
        for (auto* const works : {&self.brought, &self.brought_last}) {
            for (const std::coroutine_handle<> work : *works) injection.push(work);
            works->clear();
        }
        injected.store(injection.size(), std::memory_order_relaxed);
    }
    full_fence();
    for (std::size_t i = 0; i < n && sleepers.load(std::memory_order_relaxed) != 0; ++i) wake_one();
}

COVEY_INLINE bool pool::state::post_after(std::coroutine_handle<> work) noexcept {
    worker* const self = this_worker();
    if (self == nullptr || self->after_count == after_max) return false;
    // Control work often sends several messages, and is always followed by take_after().
    const bool has_more =
        self->runs_control || has_control_work() || self->next || !self->deque.empty() || injected.load(std::memory_order_relaxed) != 0;
    if (!has_more) return false;
    const std::uint64_t now = detail::cycle_count();
    if (!self->runs_control && now - self->resumed_at >= patience_cycles) return false;  // what runs here takes long, and so may the next
    self->after[self->after_count++].store(work.address(), std::memory_order_release);
    if (self->after_since.load(std::memory_order_relaxed) == 0) self->after_since.store(now, std::memory_order_relaxed);
    return true;
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_after(worker& self) noexcept {
    while (self.after_count != 0) {
        void* const work = self.after[--self.after_count].exchange(nullptr, std::memory_order_acq_rel);
        if (self.after_count == 0) self.after_since.store(0, std::memory_order_relaxed);
        if (work != nullptr) return std::coroutine_handle<>::from_address(work);
    }
    return nullptr;
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_overdue(const worker& self) noexcept {
    for (const auto& w : workers) {
        if (w.get() == &self || !is_overdue(*w)) continue;
        for (std::atomic<void*>& place : w->after) {
            if (place.load(std::memory_order_relaxed) == nullptr) continue;
            if (void* const work = place.exchange(nullptr, std::memory_order_acq_rel)) return std::coroutine_handle<>::from_address(work);
        }
    }
    return nullptr;
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_injected() noexcept {
    if (injected.load(std::memory_order_relaxed) == 0) return nullptr;
    const std::lock_guard lock(injection_lock);
    if (injection.empty()) return nullptr;
    const std::coroutine_handle<> work = injection.pop();
    injected.store(injection.size(), std::memory_order_relaxed);
    return work;
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_common(worker& self) noexcept {
    // Where some take long, what was put off would wait for as long as the next one does.
    if (self.after_count != 0 && self.common_long != 0) {
        if (const auto work = take_after(self)) return work;
    }
    const std::coroutine_handle<> work = take_injected();
    self.runs_common = static_cast<bool>(work);
    return work;
}

COVEY_INLINE std::coroutine_handle<> pool::state::steal(worker& self) noexcept {
    const std::size_t n = workers.size();
    const std::size_t start = n > 2 ? self.random.below(n) : 0;
    worker* withholding = nullptr;
    for (std::size_t i = 0; i < n; ++i) {
        worker& victim = *workers[(start + i) % n];
        if (&victim == &self || victim.deque.empty()) continue;
        if (const std::coroutine_handle<> work = victim.deque.steal()) {
            // Whoever pushed woke one thief at most; it wakes the next as long as there is more.
            if (sleepers.load(std::memory_order_relaxed) != 0 && victim.deque.has_public()) wake_one();
            return work;
        }
        withholding = &victim;
    }
    if (withholding != nullptr) return take_by_force(self, *withholding);
    self.starved_at = 0;  // nobody had any
    return take_overdue(self);
}

COVEY_INLINE std::coroutine_handle<> pool::state::take_by_force(worker& self, worker& victim) noexcept {
    const std::uint64_t now = detail::cycle_count();
    if (self.starved_at == 0) self.starved_at = now;
    if (now - self.starved_at < patience_cycles) {
        detail::pause();
        return nullptr;
    }
    self.starved_at = 0;  // whether it succeeds or not: not again at once
    return victim.deque.force(detail::fence_others);
}

COVEY_INLINE bool pool::state::has_work() const noexcept {
    if (injected.load(std::memory_order_relaxed) != 0 || has_control_work()) return true;
    for (const auto& w : workers) {
        if (!w->deque.empty()) return true;
    }
    return false;
}

COVEY_INLINE bool pool::state::has_offers() const noexcept {
    if (injected.load(std::memory_order_relaxed) != 0 || has_control_work()) return true;
    for (const auto& w : workers) {
        if (w->deque.has_public()) return true;
    }
    return false;
}

// ---- workers

COVEY_INLINE void pool::state::run(worker& self) noexcept {
    detail::this_thread_state().queue = &self;
    while (!stopping.load(std::memory_order_relaxed)) {
        if (const std::coroutine_handle<> work = find(self)) {
            self.starved_at = 0;
            if (standby_state.load(std::memory_order_seq_cst) != standby_mode::watching && !self.runs_control) [[unlikely]]
                wake_standby();
            resume_work(work);
        } else {
            ++detail::this_thread_state().pauses;
            idle(self);
            self.resumed_at = detail::cycle_count();
        }
    }
    while (const std::coroutine_handle<> work = take_after(self)) resume_work(work);
    detail::this_thread_state().queue = nullptr;
}

COVEY_INLINE bool pool::state::is_wanted_elsewhere(worker& self) noexcept {
    if (injected.load(std::memory_order_relaxed) != 0 || has_control_work()) return true;
    const std::uint64_t now = detail::cycle_count();
    if (now - self.looked_at < poll_cycles) return false;
    // Chains of joins may never end, and what was queued before them must run meanwhile.
    return io_users.load(std::memory_order_relaxed) != 0 || self.after_count != 0 || now - self.aged_at >= age_cycles;
}

COVEY_INLINE bool pool::state::should_yield(worker& self) noexcept {
    if (std::exchange(self.was_held, false) && injected.load(std::memory_order_relaxed) != 0) return true;
    if (self.deque.empty()) {
        self.yields_left = max_yields;
    } else if (self.yields_left != 0) {
        --self.yields_left;
        return true;
    }
    while (const std::coroutine_handle<> work = take_after(self)) resume_work(work);
    return false;
}

COVEY_INLINE std::coroutine_handle<> pool::state::look_in(worker& self, bool was_long, bool is_time) noexcept {
    if (std::exchange(self.had_urgent, false)) return nullptr;  // alone, urgent work could keep a worker busy
    // After something long, what came meanwhile has waited long enough; to look at memory takes nanoseconds.
    if (!(was_long && glance_at_memory(self)) && !(is_time && io_users.load(std::memory_order_relaxed) != 0 && take_baton(self)))
        return nullptr;
    // What events bring goes to the common queue: in its own, this worker would put newer work before it.
    self.looks_in = true;
    // After long work many links may have data, and the next chance to read them is as far away.
    for (unsigned rounds = was_long ? memories_max : 1; run_events(self, false) && --rounds != 0 && take_baton(self);) {}
    self.looks_in = false;
    share_brought(self);
    self.resumed_at = detail::cycle_count();
    const auto urgent = std::exchange(self.next, nullptr);
    self.had_urgent = static_cast<bool>(urgent);
    return urgent;
}

COVEY_INLINE std::coroutine_handle<> pool::state::find(worker& self) noexcept {
    const std::uint64_t now = detail::cycle_count();
    const bool was_long = now - self.resumed_at >= patience_cycles;
    if (now - self.resumed_at >= poll_cycles) {
        self.heartbeat.fetch_add(1, std::memory_order_seq_cst);
        self.was_held = true;
        if (self.runs_common) self.yields_left = max_yields;
    }
    if (std::exchange(self.runs_common, false))
        self.common_long = was_long ? common_long_max : self.common_long - (self.common_long != 0 ? 1 : 0);
    self.resumed_at = now;
    if (self.runs_control || has_control_work()) [[unlikely]] {
        // Control work goes first, and its messages are sent before user code can hold this worker.
        std::coroutine_handle<> work = ++self.control_streak <= max_control_streak ? take_control() : nullptr;
        if (!work) work = take_after(self);
        self.runs_control = static_cast<bool>(work);
        if (work) return work;
        self.control_streak = 0;
    }
    if (const auto work = std::exchange(self.next, nullptr)) return work;  // which nobody can steal
    if (self.after_count != 0 && now - self.after_since.load(std::memory_order_relaxed) >= patience_cycles) {
        if (const auto work = take_after(self)) return work;
    }
    // Newest first is fast but not fair: now and then others are looked at before, by count for many short resumptions, by time
    // for few long ones.
    const bool often = ++self.tick % fairness_interval == 0;
    const bool is_time = often || now - self.looked_at >= poll_cycles;
    const bool had_control_work = has_control_work();
    if (const auto work = look_in(self, was_long, is_time)) {
        --self.tick;
        return work;
    }
    if (!had_control_work && has_control_work() && !std::exchange(self.was_interrupted, true)) [[unlikely]] {
        // The events brought control work. A stream of such events interrupts only every other search for user work.
        --self.tick;
        self.runs_control = true;
        return std::noop_coroutine();
    }
    self.was_interrupted = false;
    if (is_time) {
        self.heartbeat.fetch_add(1, std::memory_order_seq_cst);
        self.looked_at = now;
        // What has waited longest here is far from what this worker computes, and its data are in no cache: after many short
        // resumptions, or a long time.
        const bool oldest = often || now - self.aged_at >= age_cycles;
        if (oldest) self.aged_at = now;
        // By turns, for either alone could keep a worker busy.
        self.own_first = !self.own_first;
        if (oldest && self.own_first) {
            if (const auto work = self.deque.pop_oldest()) return work;
        }
        // Where each resumption takes that long, this would come first every time.
        const bool own_turn = !oldest && self.own_first && !self.deque.empty();
        if (!own_turn) {
            if (const auto work = take_common(self)) return work;
        }
        if (oldest) {
            if (const auto work = self.deque.pop_oldest()) return work;
        }
    }
    if (self.deque.wanted()) self.offer();
    // A wide join must let its started children finish, or all of them hold memory at once. Every fourth turn still starts one.
    if (injected.load(std::memory_order_relaxed) > max_backlog && self.deque.size() > wide_join && self.tick % 4 != 0) {
        if (const auto work = take_common(self)) return work;
    }
    if (const auto work = self.deque.pop()) return work;
    if (const auto work = take_common(self)) return work;
    if (const auto work = take_after(self)) return work;
    return steal(self);
}

// ---- pool

COVEY_INLINE pool::pool(pool_options options)
    : m_state(std::make_unique<state>(*this, options.threads != 0 ? options.threads : default_concurrency(), options.busy_poll)) {
    const std::string name = std::string(options.name).substr(0, 11) + "-";
    const auto start = [&](detail::user_thread& thread, std::string_view suffix, auto run) {
        thread = detail::user_thread([run] {
            const detail::monitored_thread monitored;
            run();
        });
        pthread_setname_np(thread.native_handle(), (name + std::string(suffix)).substr(0, 15).c_str());
    };
    m_state->has_standby = options.standby_thread;
    m_state->skips_pauses = options.skip_pauses;
    if (options.skip_pauses) {
        m_state->beat_clock();
        m_state->set_tick(m_state->next_tick());
    }
    try {
        if (options.io_thread) {
            m_state->baton.store(true, std::memory_order_relaxed);
            start(m_state->io_thread, "io", [s = m_state.get()] { s->io.run(); });
        }
        for (auto& worker : m_state->workers) {
            start(worker->thread, std::to_string(worker->index), [w = worker.get()] { w->home.run(*w); });
            if (!options.cpus.empty()) detail::pin(worker->thread, options.cpus[worker->index % options.cpus.size()]);
        }
        if (options.standby_thread) start(m_state->standby.thread, "standby", [s = m_state.get()] { s->run_standby(); });
    } catch (const std::system_error& e) {
        stop();
        throw error(errc::overloaded, "cannot start " + std::to_string(concurrency()) + " worker threads: " + e.what());
    } catch (...) {
        stop();
        throw;
    }
}

COVEY_INLINE pool::~pool() {
    stop();
    while (m_state->posting.load(std::memory_order_acquire) != 0) std::this_thread::yield();
    // Sockets that were closed still have their last handlers queued, which let go of what they hold.
    m_state->io.restart();
    while (m_state->io.poll() != 0 || m_state->run_memory_event()) {}
}

COVEY_INLINE void pool::stop() noexcept {
    m_state->stopping.store(true, std::memory_order_seq_cst);
    m_state->io.stop();
    for (auto& worker : m_state->workers) worker->sleep.unpark();
    for (auto& worker : m_state->workers) {
        if (worker->thread.joinable()) worker->thread.join();
    }
    if (m_state->io_thread.joinable()) m_state->io_thread.join();
    m_state->standby.sleep.unpark();
    if (m_state->standby.thread.joinable()) m_state->standby.thread.join();
    m_state->stop_relief();
}

COVEY_INLINE void pool::post(std::coroutine_handle<> work) noexcept { m_state->post(work); }
COVEY_INLINE void pool::post_last(std::coroutine_handle<> work) noexcept { m_state->post_last(work); }
COVEY_INLINE void pool::post_first(std::coroutine_handle<> work) noexcept {
    state::worker* const self = m_state->this_worker();
    // Where a worker looks for events between other work, `post` would put it behind that.
    if (self != nullptr && self->looks_in) {
        if (const auto later = std::exchange(self->next, work)) self->push(later);
    } else if (self != nullptr && self->is_control_only()) {
        m_state->inject(work, state::position::front);
    } else {
        m_state->post(work);
    }
}
COVEY_INLINE bool pool::post_after(std::coroutine_handle<> work) noexcept { return m_state->post_after(work); }
COVEY_INLINE time_point pool::now() const noexcept { return m_state->clock.now(); }
COVEY_INLINE time_point pool::real_now() const noexcept { return m_state->real_now(); }
COVEY_INLINE void pool::arm_real(timer& t, time_point when) { m_state->arm_real(t, when); }
COVEY_INLINE void pool::arm(timer& t, time_point when) { m_state->arm(t, when); }
COVEY_INLINE bool pool::cancel(timer& t) noexcept { return m_state->cancel(t); }
COVEY_INLINE unsigned pool::concurrency() const noexcept { return static_cast<unsigned>(m_state->workers.size()); }
COVEY_INLINE detail::pool_context& pool::io() noexcept { return m_state->io; }
COVEY_INLINE void pool::on_event() noexcept { m_state->on_event(); }
COVEY_INLINE void pool::add_io() noexcept { m_state->io_users.fetch_add(1, std::memory_order_relaxed); }
COVEY_INLINE void pool::remove_io() noexcept { m_state->io_users.fetch_sub(1, std::memory_order_relaxed); }

COVEY_INLINE std::uint64_t pool::random() noexcept {
    if (state::worker* const self = m_state->this_worker()) return self->random.next();
    const std::lock_guard lock(m_state->random_mutex);
    return m_state->random.next();
}

COVEY_INLINE bool pool::on_worker() const noexcept { return m_state->this_worker() != nullptr; }

}  // namespace covey
