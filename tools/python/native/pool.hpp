// The interpreters of one peer, and how many of them run tasks at a time.
#pragma once

#include <python/native/interpreter.hpp>

#include <covey/call/service_host.hpp>

#include <bitset>
#include <map>
#include <set>

namespace covey::place {
class placement;
}

namespace pycovey {

/// A semaphore that cannot deadlock its holders: its first waiter goes on without a permit after a while.
struct throttle {
    covey::semaphore permits{0};
    covey::async_mutex first_in_line;

    /// Returns true if it has taken a permit. With a pool, it goes on only while that has a free slot.
    covey::task<bool> pass(const interpreter_pool* pool);
};

/// A peer service. Its interpreters are forked by the process of _forker.py. Thread-safe.
class interpreter_pool : public std::enable_shared_from_this<interpreter_pool> {
public:
    /// The same numbers are in _forker.py.
    enum class verb : std::uint8_t { start, interrupt, kill, close };

    explicit interpreter_pool(covey::service_host& host);
    /// `forker` is a socket that stays open. `slots` tasks run at a time, as threads of `threaded` interpreters unless that is 0.
    void open(int forker, unsigned slots, unsigned threaded);
    void on_close();

    /// Starts an interpreter, once those of other holders have left its GPUs. Throws errc::overloaded.
    covey::task<interpreter_ptr> start(interpreter_kind kind, bool runs_tasks);
    /// Returns the oldest idle interpreter of that kind, or null.
    interpreter_ptr take_idle(const interpreter_kind& kind);
    bool has_threaded_tasks() const noexcept { return !m_threaded.empty(); }
    /// Returns the threaded interpreter that has the fewest tasks.
    interpreter_ptr take_threaded();
    /// Its task is over, or was stopped. It is kept for another, unless it has had GPUs for that task alone.
    void give_back(interpreter_ptr done);
    /// Returns one of the interpreters that actors share, and counts the actor with this number as living there.
    interpreter_ptr join_shared(std::uint64_t actor);
    /// For an actor that has ended without being killed. Its exit handlers and threads stay in the interpreter.
    void leave_shared(std::uint64_t actor);
    /// What has become of the shared interpreter of a killed actor.
    enum class eviction : std::uint8_t {
        none,    ///< the actor had left it
        spared,  ///< other actors live in it, or have ended there and may have left exit handlers or open files
        killed,
    };
    /// Kills the shared interpreter of an actor, unless another has anything in it.
    eviction evict_shared(std::uint64_t actor, std::string why);
    /// Closes all interpreters but those that run tasks, and waits for their processes.
    covey::task<void> close_unused();
    /// Returns null once it has ended.
    interpreter_ptr find(std::uint64_t number);
    /// Returns those that have not ended.
    std::vector<interpreter_ptr> interpreters();

    /// Tasks of the script that wait for other calls keep their interpreters, so further ones start slowly.
    throttle script_tasks;
    /// Of many actors, the first must show how much memory they take before the others get processes.
    throttle constructors;
    /// Counts the actors with a process of their own, and what those that are constructed have taken.
    void count_actor(int change, std::int64_t kib) noexcept;
    bool has_many_actors() const noexcept;
    /// Returns true if they are many, and take an eighth of the host's memory.
    bool is_crowded() const noexcept;
    bool has_free_slot() const noexcept { return m_slots.available() != 0; }

    /// Lets the scheduler start further calls although this one is suspended.
    void release_ticket(const covey::task_context& call) noexcept;

    /// For interpreters. @{
    void command(verb what, const interpreter& to, int socket = -1) const noexcept;
    void spawn(covey::task<void> work);
    covey::scheduler& workers() const noexcept { return m_workers; }
    /// @}

private:
    friend class worker_slot;
    struct idle_interpreter {
        interpreter_ptr process;
        covey::time_point since;
    };

    struct threaded_interpreter {
        interpreter_ptr process;
        std::size_t tasks = 0;
    };

    struct shared_interpreter {
        interpreter_ptr process;
        std::set<std::uint64_t> actors{};
        bool has_leftovers = false;
    };

    interpreter_ptr fork(const interpreter_kind& kind, bool runs_tasks);
    covey::task<void> read_exits();
    void retire_idle();

    covey::scheduler& m_workers;
    covey::place::placement* m_placement = nullptr;
    int m_forker = -1;
    unsigned m_slot_count = 0;
    covey::semaphore m_slots{0};
    covey::async_mutex m_first_to_resume;
    std::atomic<unsigned> m_extra_tasks{0};  // that have resumed without a slot
    std::atomic<std::int64_t> m_actors{0};
    std::atomic<std::int64_t> m_actor_kib{0};

    std::mutex m_shared_mutex;                     // guards the next three, and is locked first
    std::vector<threaded_interpreter> m_threaded;  // its size is fixed
    std::vector<shared_interpreter> m_shared;
    std::size_t m_shared_uses = 0;

    std::mutex m_mutex;  // guards the rest
    covey::service_host* m_host;
    std::uint64_t m_started = 0;
    std::map<std::uint64_t, interpreter_ptr> m_all;
    std::bitset<max_interpreters> m_used_claims;
    std::vector<idle_interpreter> m_idle;  // by number
};

/// One of the tasks that a peer runs at a time. The scheduler counts it as a busy worker.
class worker_slot {
public:
    /// The pool must outlive it.
    worker_slot(interpreter_pool& pool, const covey::task_context& call) noexcept;
    worker_slot(const worker_slot&) = delete;
    worker_slot& operator=(const worker_slot&) = delete;
    ~worker_slot() { give_up(); }

    /// One of these two takes it. @{
    bool try_take() noexcept { return m_has_permit = m_pool.m_slots.try_acquire(); }
    covey::task<void> take();
    /// @}
    /// For a task that waits for other calls.
    void give_up() noexcept;
    /// Afterwards, one of these two takes it again. The tasks that have the slots may be waiting for this one in a way that the peer
    /// cannot see, so the second goes on without a slot if none becomes free for a while. `printer` hears when many have done so. @{
    bool try_resume() noexcept;
    covey::task<void> resume(covey::peer_id printer);
    /// @}

private:
    interpreter_pool& m_pool;
    bool m_is_counted = true;
    bool m_has_permit = false;
    bool m_is_extra = false;
};

}  // namespace pycovey
