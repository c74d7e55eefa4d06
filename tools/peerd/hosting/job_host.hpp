// The processes that a machine runs for jobs of others.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_roots.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/pause.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/launch/ranks.hpp>
#include <peerd/launch/supervisor.hpp>

#include <covey/task/event.hpp>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace peerd {

class cgroup_tree;
class memory_watch;

class hosted_job;

/// Work that goes on beside the processes of a submitted job on this machine, and on which its success depends. Thread-safe.
class job_companion {
public:
    virtual ~job_companion() = default;
    /// Must not block.
    virtual void start(const std::shared_ptr<hosted_job>& processes) = 0;
    /// It sets hosted_job::changed when it has more.
    virtual std::vector<std::string> take_log_lines() = 0;
    /// After the processes have ended: returns why the job has failed, or an empty text.
    virtual covey::task<std::string> finish() = 0;
};

/// How a daemon starts peers, beyond what the job_order says.
struct launch_options {
    /// Peer 0 is the main peer. The others start when it listens, and end with it.
    bool has_main = false;
    /// Instead, the processes are ranks. They start at once, and end when one fails. The host of rank 0 reports the rendezvous address as
    /// `listening`.
    bool runs_ranks = false;
    /// Applied to each process before each start, on the host's thread, with the peer's number. They may throw start_failure.
    std::vector<std::function<void(program&, std::uint32_t)>> adjustments;
    /// Has the program. It is applied after the adjustments.
    std::shared_ptr<const workspace> folder;
    workspace_layout layout;
    /// The user that confined processes become, and who must own their files; 0: this process's.
    std::uint32_t other_user = 0;
    /// Applied last, as the adjustments are.
    std::vector<std::function<void(program&)>> wrappers;
    /// Takes each piece of output, and returns what is to be reported in its place. It gets the end of a process too. May be empty.
    std::function<std::vector<happening>(happening)> output_filter;
    /// For the temporary files of all its processes; may be null.
    scratch_folder scratch;
    /// The time between SIGTERM and SIGKILL.
    std::chrono::milliseconds stop_grace = grace;
    /// Of each process with its descendants. They are enforced where the daemon has a delegated cgroup.
    resource_limits limits;
    /// The fencing token of a submitted job's start.
    std::uint64_t token = 0;
    /// Adds a line to a submitted job's log, until the processes start. Only one thread at a time may call it. Blocks.
    std::function<void(const std::string&)> log;
    /// For the job_runner; may be null.
    std::shared_ptr<job_companion> companion;
};

/// Returns the changes to this process's environment that keep a program out of the daemon's mesh. What describes the machine stays.
std::vector<std::string> without_own_variables();

/// A job's part on this machine. Thread-safe, but for what is the host's.
class hosted_job {
public:
    hosted_job(job_order order, launch_options launch);

    const std::string& id() const noexcept { return m_order.job; }
    job_part describe() const;
    /// Returns 0 until the main peer has been started here.
    int main_pid() const noexcept { return m_main_pid; }
    job_roots roots() const;
    /// Returns true if all processes have exited with 0 before they were asked to end.
    bool has_succeeded() const noexcept { return m_successes == m_order.count; }

    /// Returns true if a process could not be started because of this machine.
    bool has_host_fault() const noexcept { return m_has_host_fault; }
    /// Returns true if peer 0, or a child of it that has made it fail, was killed for memory.
    bool has_main_lacked_memory() const noexcept { return m_has_main_lacked_memory; }

    /// What happened next, once; nothing: wait for `changed`. It is set when there is more, or the job has ended here.
    std::optional<happening> next();
    covey::event& changed() noexcept { return m_changed; }
    bool has_ended() const;

    /// What was printed, from piece number `from` on, which moves on; nothing: not yet, or the job has ended here.
    std::optional<happening> logged(std::uint64_t& from) const;
    /// The number of the piece that comes next.
    std::uint64_t log_end() const;

private:
    friend class job_host;
    /// Above so many bytes that nobody has read yet the processes have to wait when they print.
    static constexpr std::size_t unread_bytes_max = std::size_t{1} << 20;
    /// Of the last output; what is older is forgotten.
    static constexpr std::size_t log_bytes_max = std::size_t{256} << 10;

    enum class wish : std::uint8_t { go_on, end, kill };
    struct peer_process {
        std::uint32_t number;
        supervisor lifecycle;
        std::string first_errors = {};  // for the loader's message
        std::string why_ended = {};
        bool has_open_error_line = false;
    };

    static std::size_t bytes_of(const happening& what) noexcept { return sizeof what + what.text.size(); }
    void add(happening what);
    void add_filtered(happening what);
    /// It does not run any more, which has been told.
    void forget(std::uint32_t peer);
    void cut_log();
    /// For the host's thread. `is_changing`: it is about to start a process.
    void update_roots(bool is_changing);
    bool is_full() const;

    job_order m_order;  // does not change, but for the key, which is gone when the peers have it
    const std::shared_ptr<job_monitor> m_monitor =
        job_monitor::for_host(m_order.job, m_order.argv, m_order.environment, m_order.key, m_order.by);
    launch_options m_launch;  // its adjustments and folders are released when the processes have ended
    const std::chrono::system_clock::time_point m_since = std::chrono::system_clock::now();
    covey::event m_changed;
    std::atomic<int> m_main_pid{0};
    std::atomic<std::uint32_t> m_successes{0};
    std::atomic<bool> m_has_host_fault{false}, m_has_main_lacked_memory{false};

    mutable std::mutex m_mutex;  // guards what follows
    std::deque<happening> m_unread;
    std::size_t m_unread_bytes = 0;
    bool m_is_read = true;
    std::deque<happening> m_log;  // begins with a whole line of each peer
    std::size_t m_log_bytes = 0;
    std::uint64_t m_log_first = 0;  // its number
    std::vector<std::uint32_t> m_running;
    bool m_has_ended = false;
    wish m_wish = wish::go_on;
    std::set<int> m_signals;  // to be passed on
    job_state m_state = job_state::running;
    std::uint64_t m_state_sequence = 0;
    job_roots m_roots;

    // Of the host's thread alone.
    std::list<peer_process> m_processes;
    descriptor m_key;  // for restarts
    std::optional<rendezvous_port> m_rendezvous;
    bool m_has_begun = false;
    bool m_is_evicted = false;    // it ends because the daemon does
    std::uint32_t m_started = 0;  // how many of its peers were started or given up
    wish m_done = wish::go_on;
    job_pause m_pause;
    job_state m_applied_state = job_state::running;
};

/// A thread that starts processes, reads what they print and ends them. One thread, as the kernel kills a process when the thread that started it ends.
class job_host {
public:
    /// `directory`, `bytes_max`: as program_store has them.
    /// `bound_host`: for a daemon that advertises another address, where its jobs listen. They advertise the address of their order.
    job_host(std::string directory, std::uint64_t bytes_max, bool wants_certificate, std::string bound_host = {});
    ~job_host();
    job_host(const job_host&) = delete;
    job_host& operator=(const job_host&) = delete;

    program_store& programs() noexcept { return m_programs; }
    /// With certificates only those of the role `deploy` may start programs; with a key whoever has it.
    bool wants_certificate() const noexcept { return m_wants_certificate; }

    /// Throws std::runtime_error for an order that cannot be carried out.
    std::shared_ptr<hosted_job> start(job_order order, launch_options launch);
    /// The one that was started last; null: there is none.
    std::shared_ptr<hosted_job> find(const std::string& id) const;
    std::vector<std::shared_ptr<hosted_job>> jobs() const;
    /// Asks its processes to end, then kills them. `is_read`: somebody still wants to know what happens.
    void end(hosted_job& job, bool now, bool is_read);
    /// Passes a signal on to the program of each of its processes.
    void signal(hosted_job& job, int number);
    /// Pauses or resumes a job. False: a newer state has been set.
    bool set_state(const std::string& id, job_state state, std::uint64_t sequence);
    void say_stopped(hosted_job& job, const std::string& by);
    /// There is room again for what it prints.
    void has_read() noexcept { wake(); }

    /// Asks the jobs whose main peer runs elsewhere to end here.
    void end_workers();
    bool is_closing() const;
    /// Ends all and returns when they have ended.
    void close();

private:
    /// Jobs that have ended here, whose output is still known.
    static constexpr std::size_t ended_max = 16;

    void run();
    /// Does what there is to do; false: nothing will be any more.
    bool look_around();
    void begin(hosted_job& job);
    void start_peers(hosted_job& job, std::uint32_t until);
    static void open_rendezvous(hosted_job& job);
    void start_process(hosted_job& job, supervisor& lifecycle, std::uint32_t number);
    /// Gives up the peers that have not been started.
    static void forget_unstarted(hosted_job& job);
    void read_ready(hosted_job& job);
    static void apply_state(hosted_job& job);
    void heed_wish(hosted_job& job);
    static void read_output(hosted_job& job, hosted_job::peer_process& of);
    void on_peer_end(hosted_job& job, hosted_job::peer_process& peer);
    void reap(hosted_job& job);
    static void name_discarded_files(hosted_job& job, const hosted_job::peer_process& ended);
    /// Returns true if the peer runs, or will run again.
    bool supervise(hosted_job& job, hosted_job::peer_process& peer);
    /// Kills the process that is furthest above its reservation.
    static void free_memory(const std::vector<std::shared_ptr<hosted_job>>& all);
    void forget_oldest();
    void wait_for_events(const std::vector<std::shared_ptr<hosted_job>>& all);
    void wake() noexcept;

    program_store m_programs;
    const bool m_wants_certificate;
    const std::string m_bound_host;
    const std::unique_ptr<cgroup_tree> m_cgroups;  // may be null, as may the next
    const std::unique_ptr<memory_watch> m_memory;
    descriptor m_wake;  // an eventfd
    mutable std::mutex m_mutex;
    std::vector<std::shared_ptr<hosted_job>> m_jobs;  // guarded, as the next one
    bool m_is_closing = false;
    std::int64_t m_pass_us = 0;  // when the thread began to look at the processes; only it uses this
    std::thread m_thread;
};

}  // namespace peerd
