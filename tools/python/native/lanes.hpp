// How the runtime's workers hand calls to Python threads.
#pragma once

#include <python/native/call.hpp>

#include <covey/sched/parker.hpp>

#include <deque>
#include <vector>

namespace pycovey {

/// One piece of work for Python. While it runs it holds a worker of the peer, as a C++ function would, and while it waits it holds none.
class job {
public:
    order what;
    std::uint64_t target = 0;  ///< the actor or generator in this process
    std::uint64_t gpus = 0;
    /// The objects that are arguments, already fetched.
    std::vector<std::pair<covey::byte_object, std::shared_ptr<const foreign::byte_view>>> fetched;
    std::optional<foreign::request> from_cpp;
    /// What the calls that it makes inherit.
    covey::task_context context;

    outcome answer;
    foreign::reply answer_to_cpp;

    /// For its thread. A positive count means that it waits.
    void count_waits(int change);
    void finish();

    /// For the worker: blocks while it runs, and suspends while it waits. It cannot be stopped.
    covey::task<void> follow();

private:
    /// Returns true if it has finished, and false if it waits.
    bool block_while_running();

    std::mutex m_mutex;
    covey::parker m_changed;  // a condition variable costs one more system call
    covey::event m_continues;
    int m_waits = 0;
    bool m_is_finished = false;
};
using job_ptr = std::shared_ptr<job>;

/// A Python thread and its next jobs. Thread-safe.
class lane : public std::enable_shared_from_this<lane> {
public:
    /// A shared lane serves any function. The others belong to one actor.
    explicit lane(bool is_shared) noexcept : m_is_shared(is_shared) {}

    /// An actor's lane has at most one job, besides one to drop each of its generators and itself.
    void push(job_ptr next);
    /// Ends the thread after its jobs.
    void close();

    /// For its thread: finishes the current job, and waits for the next. Returns null once it is closed.
    job_ptr advance();
    /// Returns the job that is running, or null.
    job_ptr current();
    /// Returns the job of this thread, or null.
    static job* of_this_thread() noexcept;

private:
    const bool m_is_shared;
    std::mutex m_mutex;
    covey::parker m_changed;
    std::deque<job_ptr> m_next;
    job_ptr m_current;
    bool m_is_closed = false;
};
using lane_ptr = std::shared_ptr<lane>;

/// The lanes of this process. The main thread takes every job unless it has one that waits. Thread-safe.
class lanes {
public:
    static constexpr std::size_t max_lanes = 4096;

    static lanes& of_process();

    /// `serve` runs Python's loop for a lane on a new thread. Returns the lane for the calling thread.
    lane_ptr open(void (*serve)(const lane_ptr&));
    /// Ends the main lane, once it has no job.
    void close();

    /// Returns a shared lane without a job, which is given back when it finishes one. Throws errc::overloaded.
    lane_ptr take();
    void give_back(lane_ptr idle);
    /// Starts a lane for an actor. Throws errc::overloaded.
    lane_ptr start_own();
    /// Lets every job that is running give up its worker for good.
    void release_workers();

private:
    lane_ptr start(bool is_shared);

    std::mutex m_mutex;
    void (*m_serve)(const lane_ptr&) = nullptr;
    lane_ptr m_main;
    bool m_is_main_idle = true;
    std::vector<lane_ptr> m_idle;
    std::vector<std::weak_ptr<lane>> m_all;
};

/// Says, as long as it lives, that this thread waits for other calls, which may need this process's worker.
class waiting {
public:
    waiting();
    waiting(const waiting&) = delete;
    waiting& operator=(const waiting&) = delete;
    ~waiting();

    /// The same until the end of the job, for a thread that may wait in ways that covey does not see.
    static void from_now_on();

private:
    job* m_job;
};

}  // namespace pycovey
