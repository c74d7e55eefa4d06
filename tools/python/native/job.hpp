// One piece of work for an interpreter, as the worker's peer follows it.
#pragma once

#include <python/native/call.hpp>

#include <functional>
#include <set>
#include <vector>

namespace pycovey {

class session;
class worker_slot;

/// Thread-safe, once its public fields are set.
class job {
public:
    /// The same numbers are in _protocol.py.
    enum class state : std::uint8_t {
        working,
        blocked,  ///< it cannot go on without another call
        idle,     ///< it is a queue's, and waits without a limit for an item
    };

    /// `here` is the context of the call that it serves.
    job(order work, std::uint64_t for_target, const covey::task_context& here, fetched_objects objects = {});

    const std::uint64_t number;  ///< in this process
    const order what;
    const std::uint64_t target;     ///< the actor or generator in the interpreter
    const fetched_objects fetched;  ///< the objects that are arguments
    covey::task_context context;    ///< what the calls that it makes inherit
    covey::event settled;           ///< set when it has its outcome
    covey::event ended;             ///< set when the interpreter is done with it, which may be long after it was abandoned
    std::atomic<bool> has_printed{false};
    std::function<void()> replace_instance;  ///< in a pool, for a method that does not stop

    /// Returns how many this process has made.
    static std::uint64_t count() noexcept;
    /// For the waits that `set_awaited` does not name.
    void set_state(state now) noexcept { m_state = now; }
    state current_state();

    /// Gives it its outcome. Returns false if it has one.
    bool settle(outcome answer);
    /// Waits for the outcome, and takes it. While Python waits for other calls, `held` is given up; it may be null. Throws `stopped`.
    /// Items come first, with the status `pending`, and the job is then to be followed further.
    covey::task<outcome> follow(worker_slot* held);
    /// Takes the pickle of an item that a generator has yielded before the job's last one.
    void add_item(std::string_view pickle);

    /// A positive sum means that Python waits for other calls.
    void count_waits(int change);
    /// Python has asked whether a call is done, and may wait for it in any way. That counts as a wait until it finds all such calls done.
    void note_poll(const call_ptr& other);
    /// Notes a call of `covey.wait` or `map_as_completed`, which count their own waits. Between those, Python may still wait for it in a
    /// way that the peer cannot see. So it counts as polled once the task has kept its slot for some seconds.
    void note_watch(const call_ptr& other);
    /// Says whether the watched calls count as polled.
    void count_watched(bool as_polled);
    /// Blocks while the task has stopped waiting and lacks its slot. Returns false if the time has passed first.
    bool wait_for_slot(covey::duration limit);
    /// Names the call without which Python cannot go on, or null. The runtime then sees that wait when it looks for deadlocks.
    void set_awaited(call_ptr other);
    /// The handles of the answer that follows, or its several results. @{
    void attach(std::vector<handle> handles, std::vector<payload> parts);
    void take_attached(outcome& answer);
    /// @}
    /// What a rank has raised, in words, for the other ranks. @{
    void set_exception_text(std::string text);
    std::string exception_text();
    /// @}
    /// Notes a call that it has started, and that ends with it. A method also needs its session.
    void adopt(const call_ptr& child, const std::shared_ptr<session>& home = nullptr);
    /// Cancels those that are unfinished.
    void abort_children();

private:
    using call_set = std::set<std::weak_ptr<call>, std::owner_less<>>;

    /// With the mutex held.
    bool is_waiting() const noexcept { return m_waits > 0 || !m_polled.empty() || (m_counts_watched && !m_watched.empty()); }
    /// Locks the mutex, makes a change to the polled or watched calls, and wakes `follow` if that concerns it.
    void update_calls(const std::function<void()>& change);
    void let_resume();

    std::atomic<state> m_state{state::working};
    covey::event m_changed;
    std::mutex m_mutex;  // guards the rest
    std::optional<outcome> m_answer;
    std::string m_items;  // at most those of a millisecond
    int m_waits = 0;
    call_set m_polled;
    call_set m_watched;
    bool m_counts_watched = false;
    bool m_lacks_slot = false;
    std::condition_variable m_may_resume;
    call_ptr m_awaited;
    std::string m_exception_text;
    std::vector<handle> m_attached;
    std::vector<payload> m_parts;
    weak_calls m_children;
    std::weak_ptr<session> m_home;
};
using job_ptr = std::shared_ptr<job>;

/// The job for which this thread starts calls, or null.
job_ptr& parent_job() noexcept;

}  // namespace pycovey
