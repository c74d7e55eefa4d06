#pragma once

#include <covey/sched/detail/spin_budget.hpp>
#include <covey/sched/impl/pool_state.hpp>

#include <asio/post.hpp>

#include <bit>

namespace covey {

// ---- sleeping and waking
//
// A worker without work counts itself as hungry and asks all deques (work_deque::want); before it sleeps it counts itself in
// `sleepers`, passes a fence, and looks for work once more. Who pushes work looks afterwards whether its deque is asked, and if
// so, at `sleepers`. There are many more pushes than sleeps, so a push passes no fence, and for the nanoseconds that its write
// waits in the processor it may miss a worker that is just going to sleep, and be missed by it. Nothing is lost by that: the
// next push will not miss it, for a deque stays asked while anybody is hungry (local_queue::offer); and while anybody is busy,
// one of the sleepers stands by, and looks around every millisecond. The last to fall asleep sees that nobody else is busy, so
// nobody can be in the midst of a push. Posts from other threads do pass a fence.

COVEY_INLINE bool pool::state::count_out(worker& self) noexcept {
    self.is_busy = false;
    const bool others = busy.fetch_sub(1, std::memory_order_seq_cst) > 1;
    full_fence();
    return others;
}

COVEY_INLINE void pool::state::wake_one() noexcept {
    worker* sleeper = nullptr;
    {
        const std::lock_guard lock(asleep_mutex);
        if (!asleep.empty()) {
            sleeper = asleep.back();
            asleep.pop_back();
            sleepers.fetch_sub(1, std::memory_order_seq_cst);
        }
    }
    if (sleeper != nullptr) {
        sleeper->sleep.unpark();
    } else if (end_wait()) {
        // If the one that waits has got an event meanwhile, the next to wait there returns at once and looks for work.
        asio::post(io, [] {});
    }
}

COVEY_INLINE bool pool::state::end_wait() noexcept {
    if (!waiting.exchange(false, std::memory_order_seq_cst)) return false;
    sleepers.fetch_sub(1, std::memory_order_seq_cst);
    return true;
}

COVEY_INLINE void pool::state::idle(worker& self) noexcept {
    // Where events are the work, there is another one as a rule.
    if (io_users.load(std::memory_order_relaxed) != 0 && take_baton(self) && run_events(self, true)) return;
    hungry.fetch_add(1, std::memory_order_seq_cst);
    interrupt_standby();  // this worker takes the reactor back
    for (const auto& w : workers) {
        if (w.get() != &self) w->deque.want();
    }
    if (!search(self)) {
        const std::uint64_t slept_at = detail::cycle_count();
        if (self.has_baton || take_baton(self)) {
            wait_in_reactor(self);
        } else {
            park(self);
        }
        if (detail::cycle_count() - slept_at > 2 * poll_cycles) self.periods_since_rest = 0;
    }
    hungry.fetch_sub(1, std::memory_order_seq_cst);
}

COVEY_INLINE bool pool::state::search(worker& self) noexcept {
    if (!busy_poll && (most_spin_cycles == 0 || blocks_partner(self))) return false;
    std::uint64_t& limit = self.spin_cycles;
    // What has not paid off is tried again now and then, and sooner when work comes often after a long sleep.
    const unsigned recent = self.periods_since_rest += self.periods_since_rest < 64 ? 1 : 0;
    if (++self.idle_periods % 64 == 0 || (recent >= 4 && recent < 64 && std::has_single_bit(recent)))
        limit = std::max(limit, most_spin_cycles / 4);
    if (limit < most_spin_cycles / 64 && !busy_poll) return false;
    using budget = detail::spin_budget;
    // Each link through memory leads to a process that probably has the same limit.
    const bool is_limited = !busy_poll && detail::exceeds_cpu_limit(workers.size() + memories_used.load(std::memory_order_relaxed));
    const auto began = is_limited ? budget::clock::now() : budget::clock::time_point{};
    if (is_limited && budget::of_thread().is_spent(began)) return false;
    if (searching.fetch_add(1, std::memory_order_relaxed) >= most_searching) {
        searching.fetch_sub(1, std::memory_order_relaxed);
        return false;
    }
    std::uint64_t start = detail::cycle_count();
    const bool opened = hand.open();
    self.own_hand.open();
    bool event = false;
    bool found = false;
    auto spun_until = began;
    do {
        if (is_limited) spun_until = budget::clock::now();  // the time that an event takes does not count
        // Who soon sleeps in the reactor need not look there for timers alone.
        const bool may_come = busy_poll || io_users.load(std::memory_order_relaxed) != 0;
        const bool polls_events = self.has_baton || (may_come && take_baton(self));
        if (polls_events) {
            found = event = run_event(self, true);
            // Memory is looked at all the time, and others would only get in the way of that.
            if (!event && memories_used.load(std::memory_order_relaxed) == 0) release_baton(self);
        }
        for (unsigned i = 0; i < 8 && !found; ++i) {
            detail::pause();
            found = self.own_hand.has_work() || (opened && hand.has_work()) || has_offers();
            if (self.has_baton && changed_memory() != nullptr) break;
        }
        if (!found) found = has_work() || has_overdue();
        if (!found && polls_events && !busy_poll && !self.memory_was_last && !offer_cpu(self, start)) break;
    } while (!found && (busy_poll || detail::cycle_count() - start < limit) && !stopping.load(std::memory_order_relaxed));
    if (is_limited) budget::of_thread().charge(spun_until - began - budget::free_time, spun_until);
    if (close(self.own_hand, self)) found = true;
    if (opened && close(hand, self)) found = true;
    searching.fetch_sub(1, std::memory_order_relaxed);
    if (event) {
        end_events(self, 1);  // others may search meanwhile
    } else if (found) {
        release_baton(self);
    }
    limit = found ? std::min(most_spin_cycles, limit * 2) : limit / 2;
    return found;
}

COVEY_INLINE bool pool::state::offer_cpu(worker& self, std::uint64_t& search_start) noexcept {
    constexpr std::uint64_t idle_yield_cycles = 4000, long_yield_cycles = 2'000'000, min_pause = 8, max_pause = 2048;
    if (self.idle_periods < self.yields_from) return true;
    const std::uint64_t before = detail::cycle_count();
    detail::yield_thread();
    const std::uint64_t away = detail::cycle_count() - before;
    if (away > idle_yield_cycles) search_start += away;  // another thread has used that time
    if (away > patience_cycles && self.mover.is_due(detail::cpu_mover::clock::now())) {
        // That thread computes, and may be the partner, whom the kernel has woken on this CPU.
        const std::uint32_t mark = detail::cpu_mark();
        if (detail::cpu_mover::move_if_host_has_room({&mark, 1})) return true;
    }
    if (away < long_yield_cycles) return true;
    // A thread that computes keeps the CPU for a whole time slice, whereas a sleeper would have been woken in time. The pause grows
    // only if that happens again at once, because a process that is starting also takes long.
    const bool is_repeated = self.idle_periods < self.yields_from + 2 * min_pause;
    self.yield_pause = is_repeated ? std::clamp(4 * self.yield_pause, min_pause, max_pause) : min_pause;
    self.yields_from = self.idle_periods + self.yield_pause;
    return false;
}

COVEY_INLINE bool pool::state::close(detail::open_hand& hand_of_self, worker& self) noexcept {
    const std::coroutine_handle<> work = hand_of_self.close();
    if (!work) return false;
    if (self.next) {
        self.push(work);  // there was an event too, or something in the other hand
    } else {
        self.next = work;
    }
    return true;
}

COVEY_INLINE void pool::state::park(worker& self) noexcept {
    {
        const std::lock_guard lock(asleep_mutex);
        asleep.push_back(&self);
        sleepers.fetch_add(1, std::memory_order_seq_cst);
    }
    count_out(self);
    // The baton is looked at once more too: its holder may have let go of it before it could see us asleep.
    const bool stay = !has_work() && baton.load(std::memory_order_seq_cst) && !stopping.load(std::memory_order_relaxed);
    if (!stay ? !leave_sleepers(self) : !nap(self)) self.sleep.park();
    wake_up(self);
}

COVEY_INLINE bool pool::state::nap(worker& self) noexcept {
    if (napping.exchange(true, std::memory_order_seq_cst)) return false;
    bool woken = false;
    bool needed = false;
    std::uint64_t seen = events.load(std::memory_order_relaxed);
    const unsigned max_quiet = steady_now()() - last_nap_end < long_idle_time ? 10 : 1;
    for (unsigned quiet = 0; !woken && !needed && (quiet < max_quiet || busy.load(std::memory_order_seq_cst) != 0);) {
        woken = self.sleep.park_for(1'000'000);
        const bool events_came = std::exchange(seen, events.load(std::memory_order_relaxed)) != seen;
        quiet = events_came ? 0 : quiet + 1;
        // The last watcher of the reactor may have been away for long with what an event brought; where events come, it has not.
        needed = has_work() || has_overdue() || (!events_came && !baton.load(std::memory_order_relaxed));
    }
    last_nap_end = steady_now()();
    napping.store(false, std::memory_order_seq_cst);
    full_fence();
    // Look again at what somebody who relied on this worker may have left.
    if (!woken && !needed && !has_work() && baton.load(std::memory_order_seq_cst)) return false;
    const bool has_left = woken || leave_sleepers(self);
    // The others rely on somebody who stands by, also if this one is about to be woken for work.
    if (sleepers.load(std::memory_order_seq_cst) != 0 && busy.load(std::memory_order_seq_cst) != 0) wake_one();
    return has_left;
}

COVEY_INLINE bool pool::state::leave_sleepers(worker& self) noexcept {
    const std::lock_guard lock(asleep_mutex);
    const auto place = std::find(asleep.begin(), asleep.end(), &self);
    if (place == asleep.end()) return false;
    asleep.erase(place);
    sleepers.fetch_sub(1, std::memory_order_seq_cst);
    return true;
}

// ---- reactor

COVEY_INLINE bool pool::state::take_baton(worker& self) noexcept {
    if (baton.load(std::memory_order_relaxed) || baton.exchange(true, std::memory_order_seq_cst)) return false;
    self.has_baton = true;
    return true;
}

COVEY_INLINE void pool::state::release_baton(worker& self) noexcept {
    if (!std::exchange(self.has_baton, false)) return;
    baton.store(false, std::memory_order_release);
    full_fence();
    // Whoever found the baton taken and went to sleep must not be left without anybody to watch the reactor.
    if (sleepers.load(std::memory_order_relaxed) != 0 && !napping.load(std::memory_order_seq_cst)) wake_one();
}

COVEY_INLINE bool pool::state::run_events(worker& self, bool here) noexcept {
    if (!run_event(self, here)) {
        release_baton(self);
        return false;
    }
    end_events(self, here ? 1 : events_at_once);
    return true;
}

COVEY_INLINE bool pool::state::run_event(worker& self, bool here) noexcept {
    self.in_reactor = here;
    if (run_memory_event()) return self.memory_was_last = true;
    if (run_kernel_event(self)) {
        if (self.has_baton && run_memory_event()) self.memory_was_last = true;  // that was the bell for it
        return true;
    }
    self.in_reactor = false;
    return false;
}

COVEY_INLINE bool pool::state::run_kernel_event(worker& self) noexcept {
    const std::uint64_t interval = self.looks_in ? kernel_cycles_busy : self.memory_was_last ? kernel_cycles : 0;
    if (interval != 0 || memories_used.load(std::memory_order_relaxed) != 0) {
        const std::uint64_t now = detail::cycle_count();
        if (now - self.asked_kernel < interval) return false;
        self.asked_kernel = now;
    }
    if (io.poll_one() == 0) return false;
    self.asked_kernel = 0;  // there may be more
    self.memory_was_last = false;
    return true;
}

COVEY_INLINE void pool::state::end_events(worker& self, unsigned least) noexcept {
    run_more_events(self, least);
    self.in_reactor = false;
    release_baton(self);
}

COVEY_INLINE void pool::state::run_more_events(worker& self, unsigned least) noexcept {
    unsigned most = least;
    if (workers.size() > 1 && (self.burst != 0 || ++self.lone_events % 16 == 0)) most = events_at_once;
    unsigned n = 1;
    while (n < most && (self.has_baton || take_baton(self)) && run_kernel_event(self)) ++n;
    if (most > 1) self.burst = n > 1 ? events_at_once : self.burst - (self.burst != 0 ? 1 : 0);
}

COVEY_INLINE void pool::state::wait_in_reactor(worker& self) noexcept {
    sleepers.fetch_add(1, std::memory_order_seq_cst);
    waiting.store(true, std::memory_order_seq_cst);
    self.is_waiting = true;
    const bool others = count_out(self);
    const auto may_stay = [this] { return !has_work() && !has_overdue() && !stopping.load(std::memory_order_relaxed); };
    bool stay = !leave_memory() && may_stay();
    self.in_reactor = true;
    // Nobody stands by for what others push at this moment: it looks once more itself.
    const bool ran = stay && others && io.run_one_for(std::chrono::milliseconds(1)) != 0;
    if (stay && others && !ran) stay = may_stay();
    if (stay && !ran) io.run_one();
    wake_up(self);
    if (std::exchange(self.is_waiting, false)) end_wait();
    if (stay && self.has_baton) self.memory_was_last = run_memory_event();  // it was the bell for that, or nothing
    if (stay && !self.has_baton) run_more_events(self, 1);
    self.in_reactor = false;
    release_baton(self);
}

COVEY_INLINE void pool::state::on_event() noexcept {
    worker* const self = this_worker();
    if (self == nullptr || !self->has_baton) return;
    if (self == &standby) standby_state.store(standby_mode::watching, std::memory_order_relaxed);
    // io_context::run_one is still to return, but from here on this worker may push.
    wake_up(*self);
    events.store(events.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
    if (std::exchange(self->is_waiting, false)) end_wait();
    release_baton(*self);
}

}  // namespace covey
