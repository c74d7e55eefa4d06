// A Python process that runs the jobs of this peer. _channel.py is the other end of its socket.
#pragma once

#include <python/native/claims.hpp>
#include <python/native/job.hpp>

#include <deque>
#include <unordered_map>

namespace pycovey {

class interpreter_pool;

/// Interpreters of the same kind can take each other's place.
struct interpreter_kind {
    std::uint32_t threads = 0;  ///< see terms
    std::uint64_t gpus = 0;     ///< a bit for each
    std::uint64_t initializer = 0;
    std::uint64_t holder = 0;  ///< of the GPUs
    bool is_threaded = false;  ///< it runs several tasks at a time, and sees all GPUs

    friend bool operator==(const interpreter_kind&, const interpreter_kind&) = default;
};

/// How a process has ended. The same numbers are in _forker.py.
enum class exit_cause : std::uint8_t {
    other,
    killed,   ///< by SIGKILL
    cut_off,  ///< by the forker, because it did not exit in time
};

/// Thread-safe.
class interpreter : public std::enable_shared_from_this<interpreter> {
public:
    /// `runs_tasks`: it has no state that is worth more than stopping a job.
    interpreter(std::shared_ptr<interpreter_pool> pool, std::uint64_t its_number, const interpreter_kind& its_kind, bool runs_tasks,
                extension::descriptor socket);

    const std::uint64_t number;
    const interpreter_kind kind;
    const bool is_for_tasks;
    /// Set once the process and all its descendants have ended.
    covey::event ended;

    /// The job gets the status `crashed` if the process ends first. With `may_block`, this thread waits a moment for the answer if the
    /// last job was short, which saves waking another.
    void send(const job_ptr& work, bool may_block = false);
    /// For an idle interpreter of tasks. Blocks until it has run the jobs, for some milliseconds at most. Returns how many of them it has
    /// started; the others are taken back. Only the last of these can still be running.
    std::size_t run_batch(const std::vector<job_ptr>& jobs);
    /// Returns a job that it has not finished, or null.
    job_ptr find(std::uint64_t job_number);
    /// Returns all those.
    std::vector<job_ptr> jobs();
    /// Gives a job its outcome now, and stops it: a task by killing the process, and a method by an exception.
    void stop(const job_ptr& work, outcome answer);
    /// Raises an exception in the job if it runs, and skips it otherwise.
    void interrupt(const job_ptr& work);
    /// The same, but a method that is no coroutine runs to its end.
    void cancel(const job_ptr& work);

    /// Counts a finished call that has `max_calls`, and closes the interpreter at that limit.
    void count_call(const terms& how);
    /// Ends the process at once.
    void kill(std::string why);
    /// Lets the process exit, and kills it if that takes longer than the forker allows.
    void close();
    /// Returns false from the moment that it is known to end.
    bool is_alive() const noexcept { return m_is_alive; }
    /// Returns how it has ended.
    std::string ending();
    /// Returns true if it has ended by a SIGKILL that covey has not sent.
    bool was_killed_by_others() const noexcept { return m_was_killed_by_others; }

    /// For the pool. @{
    void on_exit(exit_cause cause, std::string description);
    covey::task<void> report_cut_off(const std::string& description);
    /// @}

private:
    struct outgoing {
        std::string start;
        payload_ptr rest{};
        std::size_t sent = 0;
    };
    struct frame;

    /// `ticket`: see claims; 0 outside a batch.
    static void append(outgoing& to, const job& work, action what, std::uint32_t ticket = 0, bool ends_batch = false);
    void write(const job& work, action what);
    void write(outgoing next);
    /// With the mutex held. Returns false if the socket is full.
    bool write_some();
    static covey::task<void> flush(std::shared_ptr<interpreter> self);
    /// Takes the answers that have arrived, and returns the bytes from the first frame that is no whole answer.
    std::string read_answers();
    /// Returns true if it has no jobs left, and is no longer the reader.
    bool stop_reading();
    /// Returns false at the end of the socket.
    covey::task<bool> read_frames(std::string received);
    static covey::task<void> read(std::shared_ptr<interpreter> self, std::string received);
    void on_answer(const frame& head, std::string bytes);
    /// Reports a job that goes on although it was interrupted.
    static covey::task<void> expect_end(std::shared_ptr<interpreter> self, std::uint64_t job_number);
    static covey::task<void> enforce_time_limit(std::shared_ptr<interpreter> self, job_ptr work);

    const std::shared_ptr<interpreter_pool> m_pool;
    const extension::descriptor m_socket;
    std::atomic<bool> m_is_alive{true};
    std::atomic<bool> m_was_killed_by_others{false};

    std::mutex m_mutex;  // guards the rest
    std::unordered_map<std::uint64_t, job_ptr> m_jobs;
    std::deque<outgoing> m_unsent;  // at most two for each job
    std::string m_ending;
    std::string m_title;  // these two: of its first job
    covey::peer_id m_printer{};
    std::map<std::string, std::uint32_t> m_calls;  // by title
    bool m_has_reader = false;                     // while there are jobs
    bool m_was_quick = false;
    covey::time_point m_sent_at{};
    bool m_is_at_end = false;
    std::uint32_t m_next_ticket = 1;
};
using interpreter_ptr = std::shared_ptr<interpreter>;

/// Waits for a descriptor without holding a thread. It has a copy of the descriptor.
class readiness {
public:
    readiness(covey::scheduler& workers, int file);
    readiness(const readiness&) = delete;
    readiness& operator=(const readiness&) = delete;
    ~readiness();

    covey::task<void> wait(bool for_writing);

private:
    struct state;
    std::unique_ptr<state> m_state;
};

}  // namespace pycovey
