// The pool: threads that run coroutines, steal from each other, and drive Asio when they have nothing better to do.
#pragma once

#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/option_text.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/memory_watch.hpp>

#include <memory>
#include <span>

namespace covey {

namespace detail {
class pool_context;
}

/// How a pool is set up: `pool p({.threads = 4})`.
struct pool_options {
    /// Worker threads; 0: default_concurrency().
    unsigned threads = 0;
    /// Names the threads "name-0", "name-1", …; at most 11 characters are kept.
    const char* name = "covey";
    /// Where worker i is pinned: CPU `cpus[i % cpus.size()]`; empty: the kernel decides. Read by the constructor alone.
    option_list<unsigned> cpus = {};
    /// A thread of its own waits for sockets and timers. By default idle workers do, and what becomes ready goes on on the
    /// thread that saw it; this is for programs whose workers compute for milliseconds without an await.
    bool io_thread = false;
    /// Workers without work look for some all the time instead of sleeping. That takes their CPUs whole, so it is for machines with CPUs
    /// to spare, where the time that waking up takes matters.
    bool busy_poll = false;
    /// Starts a standby thread that runs the reactor and control work (see scheduler::control) while user code holds every worker. Timer
    /// callbacks and Asio handlers may then run in parallel with the workers. A peer that creates its own pool turns this on.
    bool standby_thread = false;
    /// Leaves pauses of the process (SIGSTOP, a breakpoint) out of `now()`, except for up to a second of each. Timers that run late
    /// look like a pause, so use it with `standby_thread` or `io_thread`. A peer that creates its own pool turns this on.
    bool skip_pauses = false;
};

/// A work-stealing scheduler with timers and a reactor. Every member is thread-safe. The destructor stops the workers; what
/// was not resumed by then never will be, so whoever posted work ends it first.
class pool final : public scheduler {
public:
    /// Throws errc::overloaded when the threads cannot be started, errc::bad_argument when they cannot be pinned.
    explicit pool(pool_options options = {});
    ~pool() override;
    pool(const pool&) = delete;
    pool& operator=(const pool&) = delete;

    void post(std::coroutine_handle<> work) noexcept override;
    void post_last(std::coroutine_handle<> work) noexcept override;
    void post_first(std::coroutine_handle<> work) noexcept override;
    bool post_after(std::coroutine_handle<> work) noexcept override;
    time_point now() const noexcept override;
    void arm(timer& t, time_point when) override;
    time_point real_now() const noexcept override;
    void arm_real(timer& t, time_point when) override;
    bool cancel(timer& t) noexcept override;
    std::uint64_t random() noexcept override;
    unsigned concurrency() const noexcept override;
    scheduler& control() noexcept override;
    void begin_long_step() noexcept override;
    void end_long_step() noexcept override;

    /// Makes `now()` stand still while `is_paused` returns true. It is polled up to ten times a second under the timers' lock, and
    /// must not throw or use the pool. Requires pool_options::skip_pauses.
    void hold_clock_while(unique_function<bool()> is_paused);
    /// The total time that `now()` has left out.
    duration skipped_time() const noexcept;

    /// An asio::io_context, run by the idle workers. Handlers begin with `on_event`. Needs `<covey/sched/use_task.hpp>`.
    detail::pool_context& io() noexcept;
    /// Says that a handler is running on this thread: passes the baton on, so that somebody else waits for further events
    /// meanwhile.
    void on_event() noexcept;
    /// Sockets that may bring events; busy workers look at the reactor only while there are any. @{
    void add_io() noexcept;
    void remove_io() noexcept;
    /// @}

    /// A place for memory that idle workers are to look at. Null: there are `memories_max` already, or this pool has an io_thread.
    memory_watch* reserve_memory() noexcept;
    static constexpr std::size_t memories_max = 64;  ///< places for memory that a pool looks at
    /// Begins to look at it: `words` say where, `seen` is the value of the first up to which all is handled. The handler lives until its
    /// last call, which frees the place.
    void watch_memory(memory_watch& place, memory_watch::words words, std::uint64_t seen, memory_handler& handler) noexcept;
    /// Has the handler called although nothing may have changed.
    void call_memory(memory_watch& place) noexcept;
    /// Gives back a place that was never watched.
    static void free_memory(memory_watch& place) noexcept;

    /// Whether the calling thread is one of this pool's workers.
    bool on_worker() const noexcept;

private:
    struct state;

    void stop() noexcept;

    detail::owning_ptr<state> m_state;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/sched/impl/pool.ipp>
#include <covey/sched/impl/pool_idle.ipp>
#include <covey/sched/impl/pool_memory.ipp>
#include <covey/sched/impl/pool_relief.ipp>
#include <covey/sched/impl/pool_standby.ipp>
#include <covey/sched/impl/pool_timers.ipp>
#endif
