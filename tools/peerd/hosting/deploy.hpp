// What a machine does for jobs that were started elsewhere (`peerd up --deploy`), and how it is asked to.
#pragma once

#include <peerd/bundles/program_store.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/common/options.hpp>
#include <peerd/launch/happening.hpp>
#include <peerd/launch/process_plan.hpp>

#include <covey/call/context.hpp>
#include <covey/peer_config.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace peerd {

// ---- what travels

enum class job_state : std::uint8_t {
    running,
    main_stopped,  ///< the workers run, but their timeouts wait
    suspended,     ///< the workers and the launcher are stopped
};

/// What a machine knows of a job.
struct job_part {
    std::string job;
    std::string program;  ///< its name, without its arguments, which may hold secrets
    std::string by;
    std::int64_t since = 0;  ///< seconds since 1970
    std::uint32_t peers = 0;
    std::vector<std::uint32_t> here;  ///< the numbers of those that run here; none: it has ended here
};

// ---- what a machine is asked; all but tell_jobs by those who may start programs. They throw std::runtime_error, with the cure.

covey::task<bool> has_program(covey::context& ctx, std::string hash);
/// `pieces`: the bytes of the program, so many.
covey::task<void> take_program(covey::context& ctx, std::string hash, std::uint64_t bytes, covey::stream<std::string> pieces);
/// Returns false if the daemon is shutting down.
bool takes_jobs(covey::context& ctx);
/// Starts them, and tells what happens to them until the last has ended. When nobody reads that any more, because who did has gone, they are ended.
covey::stream<happening> run_peers(covey::context& ctx, job_order order);
/// Asks the job's peers here to end, and kills them after some seconds; `now`: at once. `by`: who wants that, if it is not who started it. False: there is no
/// such job here.
covey::task<bool> end_job(covey::context& ctx, std::string job, std::string by, bool now);
/// Passes SIGUSR1 or SIGUSR2 on to the job's processes here.
void signal_job(covey::context& ctx, std::string job, std::int32_t number);
/// Called by the job's launcher. The state with the highest `sequence` counts.
covey::task<void> set_job_state(covey::context& ctx, std::string job, job_state state, std::uint64_t sequence);
/// What they printed last, and with `follow` what they print from now on, until they have ended.
covey::stream<happening> tell_log(covey::context& ctx, std::string job, bool follow);
std::vector<job_part> tell_jobs(covey::context& ctx);

/// By this label others know that a member takes programs.
constexpr const char* deploy_label = "deploy";

// ---- the machine

class job_host;

/// Throws std::runtime_error unless the caller may start programs here.
void require_deploy_role(const covey::context& ctx);
/// The same, but it also admits a user, whose programs run only as submitted jobs and apps.
caller require_submitter(const covey::context& ctx);

/// Adds all pieces to the file, and keeps it.
covey::task<void> keep_pieces(program_store::arrival& arriving, covey::stream<std::string>& pieces);

/// Null unless `--deploy` was given. Call it before there are threads. Adds the label. Throws std::runtime_error without a key or a certificate.
std::unique_ptr<job_host> make_job_host(const deploy_options& options, covey::peer_config& config);

}  // namespace peerd
