// The calls on one peer that have not started, and the dispatcher that hands them to free workers.
#pragma once

#include <covey/call/detail/serving_count.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/net/detail/path.hpp>
#include <covey/place/detail/admission.hpp>
#include <covey/place/detail/call_group.hpp>
#include <covey/place/detail/fair_queue.hpp>

#include <mutex>

namespace covey::detail {

/// The workers of this peer, when calls are queued for them.
struct local_workers {
    std::size_t free = 0;
    duration next_free = std::chrono::milliseconds(2);  ///< how long the others are expected to stay busy; by default they are held
};

/// Moves work between peers on behalf of a pending_queue. None of these may block.
class queue_listener {
public:
    /// See the `await_` functions of pending_queue. @{
    virtual void on_free_worker() noexcept = 0;
    virtual void on_turn(std::uint64_t job) noexcept = 0;
    virtual void on_backlog() noexcept = 0;
    /// @}
    /// Calls may be pushed. Returns those that it has taken with pending_queue::assign.
    virtual call_list on_surplus(const local_workers& here) noexcept = 0;
    /// The stolen calls will run out within milliseconds. `needs_resources`: the one that has just started does.
    virtual void on_running_low(bool needs_resources) noexcept = 0;
    /// Calls have been queued for a while. Repeated with back-off until there are none.
    virtual void on_unclaimed() noexcept = 0;
    /// These two are called with the queue locked. The first asks for a call of pending_queue::maintain. @{
    virtual void schedule_maintenance(duration delay) noexcept = 0;
    virtual void on_new_group(const call_group& group) noexcept = 0;
    /// @}

protected:
    ~queue_listener() = default;
};

/// A call leaves the queue only when a local worker is free for it, when it is assigned to another peer, or when it is returned to the peer it was
/// stolen from. Thread-safe. It is bounded by the coroutine frames that hold its calls.
class pending_queue : work_item {
public:
    static constexpr duration min_steal_time = std::chrono::microseconds(2);  ///< shorter calls cost more to send than to run
    static constexpr duration min_push_time = std::chrono::microseconds(5);   ///< the same without a batch
    static constexpr duration push_grace = std::chrono::milliseconds(2);      ///< how long a pushed call waits on a peer that looks busy

    /// The dispatcher counts in `serving` while it is posted.
    pending_queue(scheduler& workers, peer_id self, serving_count& serving, resource_ledger& ledger, queue_listener& listener);

    /// As in call_scheduler. A call with constraints has its `group` set. @{
    bool submit(pending_call& call);
    void cancel(pending_call& call) noexcept;
    void expect(pending_call& call) noexcept;
    void finish(pending_call& call) noexcept;
    void count_fetch(int change) noexcept;
    void close() noexcept;
    /// @}
    /// Gives a call that was not submitted its outcome.
    void bypass(pending_call& call, pending_call::state outcome) noexcept {
        const std::lock_guard lock(m_lock);  // it may be cancelled meanwhile
        call.outcome = outcome;
    }
    /// While the sum of the changes is positive, this peer steals nothing and returns the stolen calls that have not started.
    void suspend_stealing(int change) noexcept;
    /// See placement::occupy_workers.
    void occupy(int change, std::uint32_t ticket) noexcept;
    /// Resources have become free.
    void wake() noexcept;
    /// Does what is due by time.
    void maintain() noexcept;

    struct steal_result {
        std::size_t calls = 0;
        std::uint64_t job = 0;  ///< of the first call
        bool has_more = false;
    };
    /// Assigns calls to another peer, which must be eligible, and moves them to the empty list `taken`.
    steal_result steal(peer_id thief, const steal_request& request, call_list& taken) noexcept;
    /// Assigns as many calls that may be pushed as the request has room for, and appends them to `out`. Returns their number.
    /// Calls that are expected to take less than `brief_time` are wire::push_kind::brief.
    std::size_t assign(peer_id to, const steal_request& request, duration brief_time, call_list& out) noexcept;
    /// Resumes assigned calls on this thread, which sends them.
    static void send_all(const call_list& calls) noexcept;
    /// Returns true if a queued call may be pushed.
    bool may_push() const noexcept { return m_pushable.load(std::memory_order_relaxed) != 0; }
    /// Returns a number that grows when a call of this peer is queued and no other is.
    std::uint64_t burst() const noexcept { return m_burst.load(std::memory_order_relaxed); }
    /// Returns how many calls this peer should steal now.
    steal_request capacity() const noexcept;
    /// Sets the round trip to the peer whose calls this one steals, from which follows how much it takes ahead.
    void set_round_trip(duration round_trip) noexcept;
    /// Removes the calls of a group for which `which` is true, and resumes them with that outcome.
    void resolve(std::uint64_t group, pending_call::state outcome, function_ref<bool(const pending_call&)> which) noexcept;

    /// `on_free_worker` is called once, when a worker finds nothing to start.
    void await_free_worker() noexcept;
    /// `on_turn` is called once, when this job, whose calls are on other peers, goes before those queued here. See fair_queue.
    void await_turn(std::uint64_t job, time_point now = never) noexcept;
    /// The search that `on_turn` started is over, so no worker is kept free for it any more.
    void end_turn() noexcept;
    /// `on_backlog` is called once, when more calls are queued than the workers can finish in a moment.
    void await_backlog() noexcept { m_awaits_backlog.store(true, std::memory_order_relaxed); }

    /// Returns `read(fair_queue&, group_queue&)`, called with the queue locked.
    template <std::invocable<fair_queue&, const group_queue&> Read>
    auto inspect(Read read) const {
        const std::lock_guard lock(m_lock);
        return read(m_fair, m_groups);
    }
    /// Records how long a call of a function took.
    void learn(const function_entry& entry, duration took) noexcept;
    /// Returns its moving average; zero if it never ran here.
    duration typical(const function_entry& entry) const noexcept;

private:
    static constexpr duration long_call = std::chrono::microseconds(50);     // workers finish their other work before such a call
    static constexpr duration ticket_call = std::chrono::microseconds(500);  // such a call takes an admission ticket
    static constexpr duration unknown_call = std::chrono::milliseconds(1);
    static constexpr duration min_backlog = std::chrono::microseconds(200);
    static constexpr duration min_announce = std::chrono::milliseconds(2), max_announce = std::chrono::milliseconds(250);

    static constexpr std::uint32_t was_outlier = 1;  // the lowest bit of a run time: the last sample was ignored

    using lock_type = std::unique_lock<spin_lock>;
    /// What the dispatcher tells the listener after unlocking.
    struct notifications {
        std::uint64_t turn = fair_queue::any_job;
        bool free_worker = false;
        bool backlog = false;
        bool running_low = false;
        bool needs_resources = false;
    };

    static void dispatch(work_item* self);
    void dispatch();
    bool may_run_here(const pending_call& call) const noexcept {
        return call.group == nullptr || (call.group->suits_self && call.group->prefers(m_self));
    }
    void resume_all(const call_list& calls) const noexcept;
    /// Unlocks, and posts the dispatcher if it has anything to do. The queue may be gone afterwards.
    void unlock_and_wake(lock_type& lock) noexcept;

    // With the lock held:
    bool needs_worker() const noexcept;
    pending_call* pop(time_point now, notifications& events) noexcept;
    pending_call* pop_stolen() noexcept;
    /// Return an upper and a lower bound of the workers, apart from the calling one, that are about to start a queued call. @{
    std::size_t other_workers_without_call() const noexcept;
    std::size_t other_idle_workers() const noexcept;
    /// @}
    bool can_start_soon(const pending_call& pushed) const noexcept;
    void take_from_group(peer_id to, const steal_request& request, std::size_t count, function_ref<bool(const pending_call&)> which,
                         call_list& out) noexcept;
    void remove(pending_call& call) noexcept;
    void set_outcome(pending_call& call, pending_call::state outcome) noexcept;
    void maintain_at(time_point when, time_point now) noexcept;
    double recent_completions(time_point now) const noexcept;
    /// Returns the longest that a stolen call waits here.
    duration return_after() const noexcept { return 2 * m_prefetch_time + std::chrono::milliseconds(9); }

    scheduler& m_workers;
    const peer_id m_self;
    serving_count& m_serving;
    resource_ledger& m_ledger;
    queue_listener& m_listener;
    std::vector<std::atomic<std::uint32_t>> m_typical_ns;  // by function index
    std::atomic<bool> m_awaits_backlog{false};
    std::atomic<std::size_t> m_long_calls{0}, m_pushable{0};  // queued; these and the next are written with the lock held
    std::atomic<std::uint64_t> m_burst{0};
    bool m_has_yielded = false;  // for the dispatcher alone

    mutable spin_lock m_lock;
    mutable fair_queue m_fair;
    group_queue m_groups;
    call_list m_stolen;
    admission m_admission;
    std::size_t m_arriving = 0;       // stolen calls whose arguments are incomplete
    std::uint32_t m_turn_ticket = 0;  // keeps a worker free for the job whose turn it is
    unsigned m_started = 0;
    std::size_t m_own_calls = 0;       // queued
    std::size_t m_worth_stealing = 0;  // queued calls of at least min_steal_time
    int m_suspensions = 0;
    duration m_prefetch_time = prefetch_horizon({});  // how much short work is stolen ahead
    double m_completions = 0;                         // of short stolen calls, decaying over that time
    time_point m_completed_at{};
    time_point m_dispatched_at{};
    time_point m_maintain_at = never;
    time_point m_wake_at = never;
    time_point m_announce_at = never;
    time_point m_quiet_until{};  // nothing is announced before
    std::uint64_t m_maintained_burst = 0;
    duration m_announce_interval = min_announce;
    bool m_is_posted = false;
    bool m_was_woken = false;  // while the running dispatcher had released the lock
    bool m_awaits_free_worker = false;
    bool m_is_closed = false;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/dispatcher.ipp>
#include <covey/place/impl/pending_queue.ipp>
#endif
