// Jobs that the daemons own: the operations on their records, and the remote functions for clients.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/common/services.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/fair_shares.hpp>
#include <peerd/jobs/job_files.hpp>
#include <peerd/jobs/job_log.hpp>
#include <peerd/jobs/job_record.hpp>

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

struct submission {
    job_record job;
    bool is_new = false;  ///< false: a job with that id existed, and is unchanged
};

/// Thread-safe. The operations work on any daemon, and throw as record_store::execute does.
class job_service {
public:
    /// Returns false if that volume does not exist.
    using volume_finder = covey::task<bool> (*)(std::string name);

    /// `on_change` is called after a job's record was written.
    job_service(state_options options, job_files& files, volume_finder may_have_volume, std::function<void()> on_change)
        : m_options(std::move(options)), m_files(files), m_may_have_volume(may_have_volume), m_on_change(std::move(on_change)) {}

    record_store& records() const noexcept { return m_files.records(); }
    job_files& files() const noexcept { return m_files; }
    /// Makes the scheduler look at the records now.
    void note_change() const { m_on_change(); }
    const state_options& options() const noexcept { return m_options; }

    /// Returns when the job and its files are durable. `resume` queues a job again that has ended without success.
    covey::task<submission> submit(job_spec spec, bool resume = false);
    covey::task<std::optional<job_record>> find(std::string id);
    covey::task<std::vector<job_record>> list(bool with_ended);
    /// Asks the job to stop. Returns nothing if there is no such job, or it has ended.
    covey::task<std::optional<job_record>> stop(std::string id, std::string by);
    /// Throws if the queue would not take the job.
    covey::task<void> check_admission(const job_spec& spec);
    /// Throws if a new job's results would replace the files of a volume that is not its own, or be mixed with them.
    covey::task<void> check_result_volumes(const job_spec& spec);

private:
    const state_options m_options;
    job_files& m_files;
    const volume_finder m_may_have_volume;
    const std::function<void()> m_on_change;
};

/// Gives a new job its instance. It needs `submission` and `submitted_ms`.
void begin_job_history(job_record& job);

/// Returns where jobs keep durable data, in a form that daemons can compare.
std::string storage_of(const state_options& options);
/// What the jobs of a worker get in place of its default storage, which is lost with it. No file can be created there.
inline constexpr const char* no_storage = "/dev/null/needs-peerd-up--storage";
/// As `storage_of`, but empty for the default.
inline std::string given_storage(const state_options& options) { return options.storage.empty() ? "" : storage_of(options); }
inline std::string log_directory(const state_options& options) { return options.directory + "/logs"; }
inline std::string kept_log_directory(const state_options& options) { return options.directory + "/kept-logs"; }

/// For remote functions: returns a service that only daemons with --state-dir have. Throws covey::errc::unreachable on others.
template <class Service>
Service& state_service() {
    auto* const service = find_service<Service>();
    if (service == nullptr) throw covey::error(covey::errc::unreachable, "this daemon keeps no jobs; start `peerd up` with --state-dir");
    return *service;
}

/// The same, if the caller has the deploy role.
template <class Service>
Service& for_deployer(const covey::context& ctx) {
    require_deploy_role(ctx);
    return state_service<Service>();
}

/// The same, if the caller has that role or is a user. The function must limit a user to what that owns.
template <class Service>
Service& for_submitter(const covey::context& ctx) {
    require_submitter(ctx);
    return state_service<Service>();
}

/// The same, if the caller is a trusted daemon.
template <class Service>
Service& for_daemon(const covey::context& ctx) {
    state_service<record_store>().require_daemon(ctx);
    return state_service<Service>();
}

/// The same for either of them.
template <class Service>
Service& for_daemon_or_deployer(const covey::context& ctx) {
    return ctx.caller_role() == covey::net::link_role::peer ? for_daemon<Service>(ctx) : for_deployer<Service>(ctx);
}

// ---- Remote functions. They need the deploy role, or are limited to a user's own jobs.

covey::task<submission> submit_job(covey::context& ctx, job_spec spec, bool resume);
/// Throws what `submit_job` would for a new job, and changes nothing.
covey::task<void> check_submission(covey::context& ctx, job_spec spec);
covey::task<std::optional<job_record>> find_job(covey::context& ctx, std::string id);
covey::task<std::optional<job_record>> stop_job(covey::context& ctx, std::string id, std::string by);
/// Removes the record of an ended job, and this daemon's logs of it. Returns true if there was a record.
covey::task<bool> forget_job(covey::context& ctx, std::string id);
/// Returns a page of the log, with the output of only one task unless `task` is nothing. `hold`: that of the reader, which then advances, or 0.
covey::task<log_page> follow_job_log(covey::context& ctx, std::string id, log_cursor from, std::optional<std::uint32_t> task,
                                     std::uint64_t hold);
/// Until the call is cancelled, the job waits here before it writes over output that the reader with this number has not had.
covey::task<void> hold_job_log(covey::context& ctx, std::string id, std::uint64_t hold);
/// Returns this daemon's --storage; empty for the default.
std::string tell_job_storage(covey::context& ctx);
/// Open to every role, so it leaves out the environment, most settings and a failure's output. Only an owner gets a job's arguments,
/// and only their start.
covey::task<std::vector<job_record>> list_jobs(covey::context& ctx, bool with_ended);
/// An unlimited quota removes the owner's. Only administrators may call it.
covey::task<void> set_quota(covey::context& ctx, std::string owner, quota limits);
/// A user gets only those that apply to it.
covey::task<quota_table> list_quotas(covey::context& ctx);

}  // namespace peerd
