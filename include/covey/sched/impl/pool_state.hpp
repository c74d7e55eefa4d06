// What a pool is made of.
#pragma once

#include <covey/core/detail/control_scheduler.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/random.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/detail/cpu_move.hpp>
#include <covey/sched/detail/open_hand.hpp>
#include <covey/sched/detail/pool_context.hpp>
#include <covey/sched/detail/processor.hpp>
#include <covey/sched/detail/running_clock.hpp>
#include <covey/sched/detail/user_thread.hpp>
#include <covey/sched/detail/work_queue.hpp>
#include <covey/sched/parker.hpp>
#include <covey/sched/pool.hpp>
#include <covey/sched/timer_queue.hpp>
#include <covey/task/local_queue.hpp>
#include <covey/task/work.hpp>

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/steady_timer.hpp>

#include <algorithm>
#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

namespace covey {

struct pool::state {
    static constexpr unsigned after_max = 16;
    static constexpr unsigned max_yields = 256;
    static constexpr unsigned max_control_streak = 256;

    struct worker final : detail::local_queue {
        worker(state& s, covey::pool& p, unsigned i) : home(s), index(i), random(detail::entropy()) {
            owner = &p;
            hungry = &s.hungry;
            if (!s.can_fence_others) deque.keep_public();
        }
        /// Returns true for the standby thread and the relief threads, which never resume user coroutines.
        bool is_control_only() const noexcept { return owner == nullptr; }
        void wake() noexcept override {
            if (home.sleepers.load(std::memory_order_relaxed) != 0) home.wake_one();
        }
        bool wanted_elsewhere() noexcept override { return home.is_wanted_elsewhere(*this); }
        bool take_back(std::coroutine_handle<> parent) noexcept override { return own_hand.put(parent); }
        bool should_yield() noexcept override { return home.should_yield(*this); }
        void run_control_work() noexcept override { home.run_control_work(*this); }

        state& home;
        const unsigned index;
        parker sleep;
        random_source random;
        std::coroutine_handle<> next;  // runs next, on this thread: what a handler posted first, or what was handed over
        bool in_reactor = false;
        bool looks_in = false;                                       // runs events though it has other work
        bool had_urgent = false;                                     // the last time, and has run it since
        std::vector<std::coroutine_handle<>> brought, brought_last;  // what these have posted since
        bool has_baton = false;
        bool is_busy = true;  // is counted in `busy`
        unsigned tick = 0;
        std::uint64_t looked_at = 0;    // at events and the common queue; cycles
        std::uint64_t aged_at = 0;      // the same for the oldest of its own work
        bool own_first = false;         // what it looks at first then
        std::uint64_t spin_cycles = 0;  // how long it searches before it sleeps: as long as that has paid off
        std::uint64_t idle_periods = 0;
        unsigned periods_since_rest = 0;  // idle periods since it last slept for long; up to 64
        std::uint64_t yields_from = 0;    // the first idle period in which offer_cpu yields
        std::uint64_t yield_pause = 0;    // idle periods
        std::uint32_t partner_cpu = 0;    // the cpu_mark of the process whose message it has handled since its last search
        bool may_leave_partner = false;
        detail::cpu_mover mover;
        std::uint64_t starved_at = 0;  // cycles; 0: it has found work since. Somebody had work then that he kept to himself
        std::uint64_t resumed_at = 0;  // cycles: when what it runs began
        bool runs_common = false;      // what it runs is from the common queue
        unsigned common_long = 0;      // not 0: one of the last of these took long
        bool is_waiting = false;       // and has said so
        unsigned burst = 0;            // how often yet it looks for a second event after the first
        unsigned lone_events = 0;
        bool memory_was_last = false;                       // to bring an event
        std::uint64_t asked_kernel = 0;                     // for events; cycles
        unsigned after_count = 0;                           // places of `after` that were filled
        std::atomic<std::uint64_t> after_since{0};          // cycles; 0: nothing is in `after`
        std::array<std::atomic<void*>, after_max> after{};  // what was given to post_after; whoever takes it leaves null
        detail::open_hand own_hand;                         // while it searches, for parents that awaited here

        std::atomic<std::uint32_t> heartbeat{0};  // changes at least once a millisecond unless user code holds the worker
        bool runs_control = false;                // the current work is from the control queue
        bool was_interrupted = false;             // the last find() stopped early for control work
        unsigned control_streak = 0;              // control work items in a row
        unsigned yields_left = max_yields;        // see should_yield()
        bool was_held = false;                    // by long work, since the last should_yield()
        detail::user_thread thread;
    };

    struct control_queue final : detail::control_scheduler {
        control_queue(state& s, covey::pool& p) noexcept : control_scheduler(p), home(s) {}
        void post(std::coroutine_handle<> work) noexcept override { home.post_control(work); }

        state& home;
        detail::spin_lock lock;
        detail::work_queue items;
        std::atomic<std::size_t> size{0};
    };

    enum class standby_mode : unsigned char {
        watching,  // checks the heartbeats every millisecond; also the state of a pool without a standby thread
        parked,    // a worker is idle and waits for events
        in_reactor
    };

    state(pool& p, unsigned threads, bool polls)
        : can_fence_others(detail::register_fence_of_others()), busy_poll(polls), tick(io), control(*this, p), standby(*this, p, threads) {
        standby.owner = nullptr;
        for (unsigned i = 0; i < threads; ++i) workers.push_back(std::make_unique<worker>(*this, p, i));
        busy.store(threads, std::memory_order_relaxed);
        asleep.reserve(threads);
        // Searching takes processor time from somebody else unless there are CPUs for all workers, and another for who sends.
        const unsigned cpus = available_cpus();
        most_spin_cycles = cpus > 1 && threads <= cpus ? 150'000 : 0;
        most_searching = busy_poll ? threads : std::max(1u, threads / 2);
    }

    worker* this_worker() const noexcept {
        detail::local_queue* const queue = detail::this_thread_state().queue;
        if (queue == nullptr) return nullptr;
        worker* const self = static_cast<worker*>(queue);  // nothing else installs queues
        return &self->home == this ? self : nullptr;
    }

    // ---- queues

    void post(std::coroutine_handle<> work) noexcept;
    void post_last(std::coroutine_handle<> work) noexcept;
    using position = detail::injection_queue::position;
    void inject(std::coroutine_handle<> work, position where) noexcept;
    /// What events have brought while this worker looked in goes to the common queue, all at once.
    void share_brought(worker& self) noexcept;
    bool post_after(std::coroutine_handle<> work) noexcept;
    std::coroutine_handle<> take_after(worker& self) noexcept;
    /// What a worker that computes for long has put off.
    bool is_overdue(const worker& w) const noexcept {
        const std::uint64_t since = w.after_since.load(std::memory_order_relaxed);
        if (since == 0 || detail::cycle_count() - since < patience_cycles) return false;
        // Others may have taken all of it.
        return std::any_of(w.after.begin(), w.after.end(),
                           [](const auto& place) { return place.load(std::memory_order_relaxed) != nullptr; });
    }
    bool has_overdue() const noexcept {
        return std::any_of(workers.begin(), workers.end(), [this](const auto& w) { return is_overdue(*w); });
    }
    std::coroutine_handle<> take_overdue(const worker& self) noexcept;
    std::coroutine_handle<> take_injected() noexcept;
    /// From the common queue, or what this worker has put off.
    std::coroutine_handle<> take_common(worker& self) noexcept;
    /// No worker searches with this hand any more. True: it was given work, which it runs next.
    bool close(detail::open_hand& hand, worker& self) noexcept;
    std::coroutine_handle<> steal(worker& self) noexcept;
    bool has_work() const noexcept;
    /// Work that nobody keeps to himself, nor is just pushing.
    bool has_offers() const noexcept;
    /// Work that its owner neither shares nor comes back to, for it computes: taken after a while.
    std::coroutine_handle<> take_by_force(worker& self, worker& victim) noexcept;

    // ---- sleeping and waking

    /// Before the worker pushes anything again.
    void wake_up(worker& self) noexcept {
        if (!std::exchange(self.is_busy, true)) busy.fetch_add(1, std::memory_order_seq_cst);
    }
    /// It is busy no longer. True: others are.
    bool count_out(worker& self) noexcept;
    /// Wakes a sleeper if there is one, else interrupts the worker that waits in the reactor.
    void wake_one() noexcept;
    /// Nobody waits in the reactor any more, or is about to come back. True for one caller only.
    bool end_wait() noexcept;
    void idle(worker& self) noexcept;
    /// Looks for work for a while before the worker sleeps, for waking up takes tens of microseconds. True: there is some, or
    /// an event was handled.
    bool search(worker& self) noexcept;
    void park(worker& self) noexcept;
    /// Sleeps until it is woken. One of those asleep stands by as long as anybody is busy: it looks around every millisecond.
    /// False: the token that wakes this worker is still to be waited for.
    bool nap(worker& self) noexcept;
    /// False: somebody has taken it out of the list and is about to unpark it.
    bool leave_sleepers(worker& self) noexcept;

    // ---- reactor

    bool take_baton(worker& self) noexcept;
    void release_baton(worker& self) noexcept;
    /// With the baton: runs events that are there, without waiting. Afterwards this worker has not got the baton. True: something
    /// ran. `here`: the first coroutine that a handler resumes runs on this worker, next.
    bool run_events(worker& self, bool here) noexcept;
    /// The same in two steps. After true comes `end_events`; after false this worker still has the baton.
    bool run_event(worker& self, bool here) noexcept;
    /// Asks the kernel. While events come from memory that is done now and then only.
    bool run_kernel_event(worker& self) noexcept;
    void end_events(worker& self, unsigned least) noexcept;
    /// Events often come several at a time, and then other workers can have some of them. To look costs a system call, so
    /// after a while in which they came alone it is done now and then only.
    void run_more_events(worker& self, unsigned least) noexcept;
    /// With the baton: sleeps until an event, which is handled, or a wake-up.
    void wait_in_reactor(worker& self) noexcept;
    /// A handler runs: somebody else may wait for the next event.
    void on_event() noexcept;

    // ---- memory that other processes write to

    /// With the baton, or when no worker runs any more. Null: nothing has changed.
    memory_watch* changed_memory() noexcept;
    /// A socket does not tell on which CPU its other end runs, so a worker that polls sockets yields. Returns false if that took long.
    static bool offer_cpu(worker& self, std::uint64_t& search_start) noexcept;
    /// Returns true if spinning would keep the process that this worker has last heard from off its CPU.
    static bool blocks_partner(worker& self) noexcept;
    /// For a worker that has other work. True: something has changed, and it has the baton.
    bool glance_at_memory(worker& self) noexcept;
    /// With the baton: has what has changed handled, if anything has. As for any event, somebody else may take the baton meanwhile.
    bool run_memory_event() noexcept;
    /// With the baton, before a worker sleeps: nobody looks any more. True: something has changed already.
    bool leave_memory() noexcept;
    /// Whoever has it to himself gives it back to those who look.
    void release_memory(memory_watch& place) noexcept;
    /// The worker that waits in the reactor is to look around.
    void call_watcher() noexcept;

    // ---- workers

    void run(worker& self) noexcept;
    /// Asked by chains of coroutines that would otherwise never return to `run`.
    bool is_wanted_elsewhere(worker& self) noexcept;
    std::coroutine_handle<> find(worker& self) noexcept;
    /// Runs events though there is other work: `is_time` for that, or memory has changed. Gives what is urgent of what they bring.
    std::coroutine_handle<> look_in(worker& self, bool was_long, bool is_time) noexcept;

    bool should_yield(worker& self) noexcept;

    // ---- control work and the standby thread

    void post_control(std::coroutine_handle<> work) noexcept;
    bool has_control_work() const noexcept { return control.size.load(std::memory_order_relaxed) != 0; }
    std::coroutine_handle<> take_control() noexcept;
    /// Runs a bounded amount of control work and sends its messages.
    void run_control_work(worker& self) noexcept;
    std::uint32_t heartbeats() const noexcept;
    void run_standby() noexcept;
    /// Runs events and control work until a worker is back. `seen`: the heartbeats when the workers were found to be held.
    void cover_for_workers(std::uint32_t seen) noexcept;
    /// Makes the standby thread watch the heartbeats again.
    void wake_standby() noexcept;
    void interrupt_standby() noexcept {
        if (standby_state.load(std::memory_order_seq_cst) == standby_mode::in_reactor) wake_standby();
    }

    void run_relief(worker& self) noexcept;
    void stop_relief() noexcept;

    // ---- timers

    void arm(timer& t, time_point when);
    bool cancel(timer& t) noexcept;
    /// With the lock held. One Asio timer stands for the whole queue.
    void arm_real(timer& t, time_point when);
    time_point real_now() const noexcept;
    void beat_clock() noexcept;
    time_point next_tick() noexcept;
    void set_tick(time_point when);
    void on_tick(time_point set_for) noexcept;

    // ---- members

    static constexpr unsigned fairness_interval = 61;
    static constexpr std::size_t max_backlog = 128;  // a longer common queue goes before a wide join
    static constexpr std::int64_t wide_join = 1024;  // entries in a worker's own queue
    static constexpr unsigned common_long_max = 8;
    static constexpr unsigned events_at_once = 16;            // each is short, and what they post can be stolen
    static constexpr std::uint64_t patience_cycles = 60'000;  // some 20 us: a fence on another processor costs 3 to 10
    static constexpr std::uint64_t poll_cycles = 1'000'000;   // a third of a millisecond to a whole one
    static constexpr std::uint64_t age_cycles = fairness_interval * poll_cycles;

    // Before the kernel is asked again that had no event: some 6 us while memory brings them, and 50 where there is other work.
    static constexpr std::uint64_t kernel_cycles = 20'000;
    static constexpr std::uint64_t kernel_cycles_busy = 160'000;

    const bool can_fence_others;
    const bool busy_poll;
    std::array<memory_watch, detail::process_limits::memory_link_slots> memories{};  // before io, whose last handlers give some back
    std::atomic<unsigned> memories_used{0};                                          // the first so many of them may be in use
    unsigned memory_turn = 0;                                                        // where to look first; for who has the baton
    detail::pool_context io;
    asio::executor_work_guard<asio::io_context::executor_type> io_stays{io.get_executor()};  // run_one waits, also for nothing
    std::vector<std::unique_ptr<worker>> workers;
    detail::user_thread io_thread;
    std::uint64_t most_spin_cycles = 0;
    unsigned most_searching = 1;

    detail::spin_lock injection_lock;
    detail::injection_queue injection;
    std::atomic<std::size_t> injected{0};
    std::atomic<unsigned> posting{0};  // threads that are inside post_last

    std::mutex asleep_mutex;
    std::vector<worker*> asleep;
    alignas(64) std::atomic<unsigned> hungry{0};    // workers without work: those that search, and the sleepers
    alignas(64) std::atomic<unsigned> sleepers{0};  // those asleep, and the one that waits in the reactor
    alignas(64) std::atomic<unsigned> busy{0};      // workers that are neither
    std::atomic<unsigned> searching{0};
    detail::open_hand hand;  // of one of those that search, for what others post

    std::atomic<bool> baton{false};    // held by the worker that watches the reactor
    std::atomic<bool> waiting{false};  // it is asleep there
    std::atomic<bool> napping{false};  // one of those asleep wakes up by itself and looks around
    time_point last_nap_end{};         // of the worker that has set `napping`
    /// After so long without work, a wake-up is probably for one timer, so the threads that stand by sleep again soon.
    static constexpr duration long_idle_time = std::chrono::milliseconds(50);
    std::atomic<std::uint64_t> events{0};
    std::atomic<bool> stopping{false};
    std::atomic<std::size_t> io_users{0};

    struct steady_now {
        time_point operator()() const noexcept { return time_point(std::chrono::steady_clock::now().time_since_epoch()); }
    };
    using clock_type = detail::running_clock<steady_now>;
    alignas(64) clock_type clock;
    bool skips_pauses = false;

    alignas(64) std::mutex timers_mutex;
    timer_queue timers;
    timer_queue real_timers;  // empty unless `skips_pauses`
    unique_function<bool()> is_paused;
    bool is_clock_held = false;
    time_point last_beat{};  // on the steady clock, like the next
    time_point tick_at = never;
    // Bound to the context's own executor: the default one is type-erased.
    asio::basic_waitable_timer<std::chrono::steady_clock, asio::wait_traits<std::chrono::steady_clock>, asio::io_context::executor_type>
        tick;

    std::mutex random_mutex;
    random_source random{detail::entropy()};

    control_queue control;
    worker standby;  // not one of `workers`: its deque stays empty
    bool has_standby = false;
    std::atomic<unsigned> long_steps{0};
    std::mutex relief_mutex;
    std::vector<std::unique_ptr<worker>> relief;  // see pool_relief.ipp
    alignas(64) std::atomic<standby_mode> standby_state{standby_mode::watching};
};

}  // namespace covey
