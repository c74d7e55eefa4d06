// The processes that a machine runs for jobs of others.
#pragma once

#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_roots.hpp>
#include <peerd/hosting/launch_options.hpp>
#include <peerd/hosting/secret_mask.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/job_processes.hpp>

#include <covey/task/event.hpp>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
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

/// Changes what the processes of a job report, on the host's thread.
class event_filter {
public:
    virtual ~event_filter() = default;
    /// Takes each event, and returns those that are to be reported in its place.
    virtual std::vector<happening> filter(happening what) = 0;
};

/// A process that runs, with all that another needs to join it.
struct running_process {
    std::shared_ptr<const process_plan> plan;
    std::uint32_t number = 0;
    group_membership group;
};

/// A job's part on this machine. Thread-safe, but for what is the host's.
class hosted_job {
public:
    /// Blocks. Throws std::runtime_error for an order that cannot be carried out.
    hosted_job(job_order order, const launch_options& launch);

    /// Both are for the time before job_host::start.
    program& base_program() noexcept { return m_plan->base; }
    void set_filter(std::shared_ptr<event_filter> filter) noexcept { m_filter = std::move(filter); }
    const std::shared_ptr<event_filter>& filter() const noexcept { return m_filter; }

    const std::string& id() const noexcept { return m_part.job; }
    /// May be null.
    const std::shared_ptr<job_attachment>& attachment() const noexcept { return m_attachment; }
    /// Returns the processes that run, by number.
    std::vector<running_process> processes() const;
    job_part describe() const;
    /// Returns 0 until the main peer has been started here.
    int main_pid() const noexcept { return m_main_pid; }
    job_roots roots() const;
    /// Returns true if all processes have exited with 0 before they were asked to end.
    bool has_succeeded() const noexcept { return m_has_succeeded; }
    bool has_main_succeeded() const noexcept { return m_has_main_succeeded; }

    /// Returns true if a process could not be started because of this machine.
    bool has_host_fault() const noexcept { return m_has_host_fault; }
    /// Returns true if peer 0, or a child of it that has made it fail, was killed for memory.
    bool has_main_lacked_memory() const noexcept { return m_has_main_lacked_memory; }
    /// Returns the names of the processes that were stopped because their program had succeeded, or an empty text.
    std::string stopped_processes() const;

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

    static std::size_t bytes_of(const happening& what) noexcept { return sizeof what + what.text.size(); }
    void add(happening what);
    void add_masked(happening what);
    void add_own_line(std::uint32_t number, const std::string& line);
    void add_filtered(happening what);
    void cut_log();
    /// For the host's thread.
    void publish_processes();
    bool is_full() const;

    const job_part m_part;
    const std::shared_ptr<job_monitor> m_monitor;
    const bool m_has_main, m_runs_ranks;
    const bool m_is_direct;  // of `peerd run`, outside the queue
    const std::vector<std::string> m_secrets;
    const std::chrono::milliseconds m_stop_grace;
    const std::shared_ptr<job_attachment> m_attachment;
    const std::chrono::steady_clock::time_point m_attach_by = std::chrono::steady_clock::now() + job_attachment::timeout;
    covey::event m_changed;
    std::atomic<int> m_main_pid{0};
    std::atomic<bool> m_has_succeeded{false}, m_has_main_succeeded{false}, m_has_host_fault{false}, m_has_main_lacked_memory{false},
        m_is_abandoned{false};
    std::atomic<bool> m_is_starting{true};  // a process may be missing from m_published

    mutable std::mutex m_mutex;  // guards what follows
    std::deque<happening> m_unread;
    std::size_t m_unread_bytes = 0;
    bool m_is_read = true;
    std::deque<happening> m_log;  // begins with a whole line of each peer
    std::size_t m_log_bytes = 0;
    std::uint64_t m_log_first = 0;  // its number
    std::vector<std::uint32_t> m_running;
    std::vector<running_process> m_published;
    std::string m_stopped_processes;
    bool m_has_ended = false;
    wish m_wish = wish::go_on;
    std::set<int> m_signals;  // to be passed on
    job_state m_state = job_state::running;
    std::uint64_t m_state_sequence = 0;
    std::chrono::steady_clock::time_point m_clock_held_until{};

    // Of the host's thread alone.
    job_pause m_pause;
    std::shared_ptr<const workspace> m_folder;  // it and the next two are released when the processes have ended
    std::shared_ptr<process_plan> m_plan;
    std::optional<job_processes> m_processes;
    std::shared_ptr<event_filter> m_filter;  // may be null
    std::set<std::uint32_t> m_open_error_lines;
    std::map<std::pair<std::uint32_t, happening::what>, secret_mask> m_masks;
    bool m_is_evicted = false;  // it ends because the daemon does
    wish m_done = wish::go_on;
    job_state m_applied_state = job_state::running;
    bool m_is_clock_held = false;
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

    /// Throws std::runtime_error if the daemon is shutting down.
    void start(const std::shared_ptr<hosted_job>& job);
    /// The one that was started last; null: there is none.
    std::shared_ptr<hosted_job> find(const std::string& id) const;
    std::vector<std::shared_ptr<hosted_job>> jobs() const;
    /// Asks its processes to end, then kills them. `is_read`: somebody still wants to know what happens.
    void end(hosted_job& job, bool now, bool is_read);
    /// Kills its processes, and adds the cause to their error output.
    void kill_for(hosted_job& job, const std::string& cause);
    /// Ends a job whose client has gone. It fails, however its main process exits.
    void abandon(hosted_job& job);
    /// Passes a signal on to the program of each of its processes.
    void signal(hosted_job& job, int number);
    /// Pauses or resumes a job. False: a newer state has been set.
    bool set_state(const std::string& id, job_state state, std::uint64_t sequence);
    /// Keeps the clocks of a job's peers from advancing for that time, so that they wait for a main process that is silent.
    void hold_clock(const std::string& id, std::chrono::milliseconds time);
    void say_stopped(hosted_job& job, const std::string& by);
    /// There is room again for what it prints, or a client has taken its attachment.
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
    void supervise(hosted_job& job);
    static void apply_state(hosted_job& job);
    static void heed_wish(hosted_job& job);
    void take(hosted_job& job, happening event);
    static void set_aside_results(hosted_job& job, std::uint32_t ended);
    static void finish(hosted_job& job);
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
    std::thread m_thread;
};

}  // namespace peerd
