// Jobs that the daemons own: the operations on them, and the loops that schedule and run them.
#pragma once

#include <peerd/jobs/job_log.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/remote/job_host.hpp>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

class job_scheduler;
struct up_options;

/// Runs on a daemon before it starts its share of a job, when the program and blobs are in its program_store. An exception fails the
/// job with its message.
using launch_step = std::function<covey::task<void>(const job_spec& spec, job_order& order, launch_options& launch)>;

struct submission {
    job_record job;
    bool is_new = false;  ///< false: a job with that id existed, and is unchanged
};

/// Thread-safe, and one for each process. The operations work on any daemon, and throw as record_store::execute does.
class job_service {
public:
    /// Call it before the peer exists.
    job_service(const up_options& options, job_host& host, covey::peer_config& config);
    ~job_service();
    /// Returns the service of this process. Throws covey::errc::unreachable without --state-dir.
    static job_service& here();
    /// The same for a remote function whose caller needs the deploy role.
    static job_service& for_deployer(const covey::context& ctx);

    /// Both are called before `start`. A background task runs on the daemon's peer until it is asked to stop.
    void add_launch_step(launch_step step);
    void add_background_task(std::function<covey::task<void>()> make);
    void start(covey::peer& self);
    /// Starts a task that throws nothing. Call it only while a background task runs.
    void spawn(covey::task<void> work);
    /// Ends this daemon's processes, hands their jobs back, and stops all tasks. Call it before the peer leaves.
    void close();

    record_store& records() noexcept;
    job_host& host() noexcept;
    /// Returns --storage; empty for the default.
    std::string storage() const;
    std::string state_directory() const;
    std::string log_directory() const;
    /// Calls `use`, which may block, between two plans if this daemon leads.
    covey::task<void> with_scheduler(const std::function<void(job_scheduler&)>& use);

    /// Returns when a majority of the voters has these files of the program_store on disk. Some daemon must have them.
    covey::task<void> replicate(std::vector<std::string> hashes);
    /// Copies those that this daemon lacks from other daemons.
    covey::task<void> fetch(std::vector<std::string> hashes);
    /// Returns when the job and its files are durable. `resume` queues a job again that has ended without success.
    covey::task<submission> submit(job_spec spec, bool resume = false);
    covey::task<std::optional<job_record>> find(std::string id);
    covey::task<std::vector<job_record>> list(bool with_ended);
    /// Asks the job to stop. Returns nothing if there is no such job, or it has ended.
    covey::task<std::optional<job_record>> stop(std::string id, std::string by);

    struct state;

private:
    /// Wakes the loops after a job's record was written.
    void announce_change();

    std::unique_ptr<state> m_state;
};

/// Each record below this prefix holds hashes, separated by spaces, that the voters keep and pin as they do the files of active jobs.
inline constexpr const char* pinned_files_prefix = "pin/";

/// Returns the milliseconds since 1970.
std::int64_t wall_ms();

// ---- Remote functions. They need the deploy role.

covey::task<submission> submit_job(covey::context& ctx, job_spec spec, bool resume);
covey::task<std::optional<job_record>> find_job(covey::context& ctx, std::string id);
covey::task<std::optional<job_record>> stop_job(covey::context& ctx, std::string id, std::string by);
covey::task<log_page> tell_job_log(covey::context& ctx, std::string id, log_cursor from);
/// Returns this daemon's --storage; empty for the default.
std::string tell_job_storage(covey::context& ctx);
/// Open to every role, so it leaves out arguments, environment, most extras and a failure's output.
covey::task<std::vector<job_record>> list_jobs(covey::context& ctx, bool with_ended);

}  // namespace peerd
