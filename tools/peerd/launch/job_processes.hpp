// Supervises the processes of one start of a job on this host: for `peerd run`, and for every job and replica on a daemon.
#pragma once

#include <peerd/launch/attached_main.hpp>
#include <peerd/launch/process_plan.hpp>
#include <peerd/launch/ranks.hpp>
#include <peerd/launch/shared_namespaces.hpp>

#include <atomic>
#include <exception>
#include <list>

namespace peerd {

/// How the `ended` of a worker ends that has crashed once too often.
inline constexpr std::string_view gave_up_suffix = ", and it has reached --max-restarts";

/// It starts the processes, replaces workers that crash, and reports what happens. Its owner decides when they end. The last event of each
/// process that has `started` is `ended`. It belongs to the thread that made it, which must outlive the processes.
class job_processes {
public:
    using clock = process_group::clock;

    /// Starts the first processes. One that cannot be started has `failed`, and then no further ones start.
    /// `is_starting`, if there is one, is set before each start, for other threads.
    explicit job_processes(std::shared_ptr<const process_plan> plan, std::atomic<bool>* is_starting = nullptr);

    /// As process_group::watch.
    clock::time_point watch(std::vector<pollfd>& fds, bool with_output, bool with_errors) const;
    /// Looks at each process, and returns what has happened since the last call.
    std::vector<happening> update(bool with_output, bool with_errors);
    /// Returns true if nothing runs, will run or is left to report.
    bool has_ended() const noexcept { return m_processes.empty() && !m_attached && m_events.empty(); }

    /// Sends SIGTERM, and SIGKILL after `limit`. Nothing starts any more.
    void stop(clock::duration limit);
    void kill();
    /// Signals the programs without their wrappers and descendants.
    void signal_programs(int number, bool only_main) const;
    /// `spares_main`: a terminal has signalled that process, which may have its own handler.
    void set_suspended(bool suspended, bool spares_main = false) const;
    /// Extends the time to stop, after a pause.
    void postpone(clock::duration by) const;
    /// Tells the main process about the crash of a worker. It does that by itself for those here.
    void notify_main(const crash_report& crash) const;

    /// Returns the processes that run, by number.
    std::vector<std::pair<std::uint32_t, supervisor*>> running();
    /// Returns true if all have exited with 0 before they were asked to end.
    bool has_succeeded() const noexcept { return m_successes == m_plan->order.count; }
    /// Returns true if number 0, or a child of it that has made it fail, was killed for memory.
    bool has_main_lacked_memory() const noexcept { return m_has_main_lacked_memory; }
    /// Returns what has kept a process from starting, or null.
    const std::exception_ptr& start_error() const noexcept { return m_start_error; }
    /// Returns how many were killed since the last call because their time to stop was over.
    std::size_t take_timeouts() noexcept { return std::exchange(m_timeouts, 0); }

private:
    struct process {
        std::uint32_t number;
        supervisor lifecycle;
        std::string first_errors{};  // for the loader's message
        std::string why_ended{};
    };

    void add(happening::what kind, std::uint32_t number, std::int32_t status = 0, std::string text = {});
    void warn(const std::string& text);
    void share_namespaces();
    void start_until(std::uint32_t count);
    void start(supervisor& lifecycle, std::uint32_t number);
    void on_listening(std::string address);
    void on_main_exit(int status);
    void end_attached(int status, std::string how);
    void begin_ending();
    void read_output(process& of, bool is_error);
    void on_exit(process& each, std::int64_t now_us);
    void restart(process& each);

    const std::shared_ptr<const process_plan> m_plan;
    std::atomic<bool>* const m_is_starting;
    std::shared_ptr<shared_namespaces> m_namespaces;
    std::list<process> m_processes;
    std::optional<attached_main> m_attached;
    std::optional<rendezvous_port> m_rendezvous;
    std::string m_meeting_point;
    std::vector<happening> m_events;
    std::exception_ptr m_start_error;
    std::uint32_t m_started = 0, m_successes = 0;
    std::size_t m_timeouts = 0;
    bool m_may_start = true, m_was_asked_to_end = false, m_has_main_lacked_memory = false;
};

}  // namespace peerd
