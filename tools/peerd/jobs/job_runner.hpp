// Runs what the scheduler has assigned to this daemon, for as long as the daemon's lease lasts.
#pragma once

#include <peerd/common/losses.hpp>
#include <peerd/jobs/attempt.hpp>
#include <peerd/jobs/log_hold_table.hpp>

#include <covey/task/scope.hpp>

#include <deque>
#include <mutex>

namespace peerd {

/// Runs on a daemon before it starts its share of a job, and sets its workspace. An exception fails the job
/// with its message, unless it is a fault of the machine.
using launch_step = std::function<covey::task<void>(const job_spec& spec, job_order& order, launch_options& launch)>;

/// This daemon's share of a replica of an app.
struct replica_attempt {
    std::shared_ptr<const job_assignment> assignment;
    attempt_report report;
    int main_pid = 0;
    bool is_unwanted = false;  ///< the scheduler has stopped it, or given it up
    bool is_over = false;
    std::string last_errors;  ///< the end of the main peer's error output
    std::string stopped_by;   ///< as its record last said
};

/// Thread-safe.
class job_runner final : public capacity_lender {
public:
    struct setup {
        host_report identity;  ///< without attempts
        std::string address;   ///< of this machine, without a port
        std::string storage;
        std::string log_directory;
        launch_step prepare;
        std::function<void()> on_change;  ///< the next report would differ
        /// Copies a job's log, from that segment on, to another daemon.
        std::function<covey::task<void>(const std::string& id, std::uint64_t first)> copy_log;
        std::vector<std::string> directories;  ///< in which the daemon must be able to write
    };

    job_runner(job_host& host, covey::scope& tasks, setup how) : m_host(host), m_tasks(tasks), m_setup(std::move(how)) {}

    host_report report() const;
    std::shared_ptr<const host_loan> lend(const job_order& order, bool runs_ranks) override;
    /// Takes the answer to a report that was sent at `sent`, which renews the lease.
    void apply(const std::vector<job_assignment>& assigned, std::chrono::milliseconds sent);
    /// Kills all processes if the lease has expired.
    void check_lease();
    /// Reports the jobs that have begun a journal in the default storage. Call it several times a second.
    void check_journals();
    /// Looks for faults of the disks. Call it periodically.
    covey::task<void> check_disks();
    /// Returns why this daemon takes no jobs, or an empty text.
    std::string fault() const;
    /// Starts nothing more, and lets the running main peers and ranks finish.
    void begin_draining();
    bool has_running_main() const;
    /// Starts nothing more. A main peer that ends from now on counts as lost.
    void begin_closing();
    bool is_idle() const;
    log_hold_table& log_holds() noexcept { return m_log_holds; }

    // A replica needs no lease, and its main peer runs until `end_replica`, so that it can finish its requests.

    /// Lists each replica until it has been listed as over.
    std::vector<replica_attempt> poll_replicas();
    /// Starts one process that the scheduler does not know.
    void start_local_replica(job_spec spec, std::uint64_t token);
    /// `failure`: for its log; may be empty.
    void end_replica(const std::string& id, std::uint64_t token, std::string failure);

private:
    using attempt = job_attempt;

    void end(attempt& each, bool now);
    void expire();
    void check_journal(attempt& each) const;
    void enforce_time_limits();
    /// Returns all loans together.
    host_loan lent() const;
    bool may_start(const job_assignment& assignment) const;
    void settle(attempt& each, attempt_report::outcome state, int exit_code, std::string reason);
    void settle_failed_start(attempt& each, int exit_code, std::string reason, bool has_main_started, bool is_fault_of_host);
    void note_rank_failure(attempt& each, int exit_code, std::string reason, std::int64_t at_us);
    void settle_ranks(attempt& each);

    // In job_attempts.cpp.
    job_order order_of(const attempt& each) const;
    void note(attempt& each, const happening& what);
    covey::task<void> run(std::shared_ptr<attempt> each);
    covey::task<void> launch(attempt& each);
    bool waits_for_reader(attempt& each) const;
    covey::task<void> follow(attempt& each);
    covey::task<void> finish_companion(attempt& each);
    void log_for_companion(attempt& each) const;
    attempt_log& log_of(attempt& each) const;
    covey::task<void> prepare_batch(attempt& each, hosted_job& processes, std::string folder);
    void write_to_log(attempt& each, happening& what) const;
    void append_own_line(attempt& each, const std::string& line) const;
    covey::task<void> save_log(attempt& each);

    job_host& m_host;
    covey::scope& m_tasks;
    const setup m_setup;
    log_hold_table m_log_holds;
    mutable std::mutex m_array_logs_mutex;
    /// By id and instance. They stay open between batches, because each writer begins a segment.
    mutable std::map<std::pair<std::string, std::uint64_t>, std::shared_ptr<attempt_log>> m_array_logs;
    mutable std::mutex m_mutex;  // guards the rest, and the attempts
    std::vector<std::shared_ptr<attempt>> m_attempts;
    std::vector<std::weak_ptr<const host_loan>> m_loans;
    std::chrono::milliseconds m_lease_end{};
    bool m_is_draining = false;
    bool m_is_closing = false;
    std::string m_fault;
    std::chrono::milliseconds m_next_write_test{};
};

}  // namespace peerd
