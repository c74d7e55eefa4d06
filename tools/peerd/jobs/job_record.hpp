// Submitted jobs as the record store keeps them. Both structs are stored formats: add to `settings` instead of adding members.
#pragma once

#include <peerd/common/owners.hpp>
#include <peerd/jobs/job_settings.hpp>
#include <peerd/records/records.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

/// The record of a job moves from the first prefix to the second when the job ends.
inline constexpr const char* active_jobs_prefix = "job/";
inline constexpr const char* ended_jobs_prefix = "ended/";

inline constexpr const char* instance_variable = "COVEY_JOB_INSTANCE";

/// The replicas of an app are jobs with the ids "app:NAME:SLOT", which no user can submit. They leave no record when they end.
inline constexpr std::string_view app_job_prefix = "app:";
inline bool is_replica_id(std::string_view id) noexcept { return id.starts_with(app_job_prefix); }
/// Returns the NAME in a replica's id.
inline std::string_view app_of_replica(std::string_view id) { return id.substr(0, id.rfind(':')).substr(app_job_prefix.size()); }

/// The tasks of an array run in batches: jobs with the ids "ID+NUMBER", which no user can submit either, and which leave no record.
inline bool is_batch_id(std::string_view id) noexcept { return id.find('+') != id.npos; }
/// Returns any other id as it is.
inline std::string array_of_batch(std::string_view id) { return std::string(id.substr(0, id.find('+'))); }

/// The exit code of a start that has reached its time limit, as from timeout(1).
inline constexpr int timed_out_exit_code = 124;
/// The exit code by which a program asks not to be restarted.
inline constexpr int suspended_exit_code = 75;

/// A job fails when so many starts in a row were refused.
inline constexpr std::uint64_t max_refusals = 20;

/// What the submitter asks for.
struct job_spec {
    std::string id;
    std::string program;             ///< its SHA-256
    std::vector<std::string> blobs;  ///< more hashes in the program_store, which are replicated, fetched and pinned like the program
    std::vector<std::string> argv;
    std::vector<std::string> environment;  ///< "NAME=value"
    std::string by;
    std::uint32_t peers = 1;
    job_resources needs;                       ///< of each peer
    std::map<std::string, std::string> where;  ///< labels that its daemons must have
    std::int32_t priority = 0;                 ///< higher starts first
    std::uint32_t max_restarts = 0;            ///< after the main process has failed
    std::uint32_t max_requeues = 100;          ///< after the daemon of the main process was lost
    job_settings settings;
};

/// The peers of a job on one daemon.
struct job_share {
    daemon_id daemon = 0;
    std::uint64_t boot = 0;  ///< of the daemon when the share was assigned
    std::string name;        ///< of the daemon
    std::uint32_t lease_ms = 0;
    std::uint32_t first = 0;  ///< peer number; 0 is the main peer
    std::uint32_t count = 0;
    std::vector<std::string> gpus;  ///< as CUDA_VISIBLE_DEVICES names them, in the order of the peers
};

/// Values are stored: never renumber.
enum class job_phase : std::uint8_t { queued, running, succeeded, failed, stopped, suspended };

struct job_record {
    job_spec spec;
    job_phase phase = job_phase::queued;
    std::uint64_t submission = 0;  ///< random, so that a submitter recognizes its own write
    std::uint64_t token = 0;       ///< the fencing token of the latest start
    std::uint32_t restarts = 0;
    std::uint32_t requeues = 0;
    std::int32_t exit_code = 0;
    std::string reason;             ///< why it waits, or why it last ended
    std::string stopped_by;         ///< not empty: it is to stop
    std::int64_t submitted_ms = 0;  ///< since 1970
    std::int64_t started_ms = 0;
    std::int64_t ended_ms = 0;
    std::int64_t not_before_ms = 0;
    std::vector<job_share> shares;  ///< of the latest start; the first has the main peer

    bool has_ended() const noexcept { return phase > job_phase::running; }
};

inline bool is_array(const job_spec& spec) noexcept {
    return spec.settings.array.total.has_value() || spec.settings.array.tasks.has_value();
}
/// Returns true if the main process runs at the job's client. Then `peers` and the shares count only the workers, whose numbers are one higher.
inline bool has_attached_main(const job_spec& spec) noexcept { return spec.settings.attachment == "main"; }
/// Returns whose share of the cluster the job uses: the name in a certificate, or else the one that its submitter has given.
std::string owner_of(const job_spec& spec);

/// A record has no member for the kind of its `reason`. It stores these as the phrase with which that begins.
enum class reason_kind : std::uint8_t { waits_for_node, fits_nowhere, cannot_start, held, slow_start, awaited_failed, behind_job, other };
std::string make_reason(reason_kind kind, const std::string& rest);
reason_kind kind_of_reason(const job_record& job);
/// How the reason of a job ends that cannot start while the apps run.
inline constexpr std::string_view blocked_by_apps = ", which apps hold";
inline bool waits_for_apps(const job_record& job) { return job.reason.ends_with(blocked_by_apps); }

void finish_job(job_record& job, job_phase phase, int exit_code, std::string reason, std::int64_t wall_ms);
void finish_stopped_job(job_record& job, std::int64_t wall_ms);

const char* phase_name(job_phase phase) noexcept;
/// Throws std::runtime_error for a specification that cannot be run.
void check_job_spec(const job_spec& spec);
/// Throws std::runtime_error unless it has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or digit, or is a replica's
/// or a batch's. An owner may precede that.
void check_job_id(const std::string& id);

/// Returns the name of "NAME" or "NAME=value". Throws std::runtime_error if it is empty.
std::string variable_name(const std::string& variable);
/// Throws as `variable_name`, and if the daemon sets that variable.
void check_job_variable(const std::string& variable);

/// Keeps the daemon of a share that is about to be removed. A job keeps about 250.
void note_earlier_daemon(job_spec& spec, const job_share& share);
/// Returns the names of the daemons of the job's shares and of its earlier ones, by decimal id.
std::map<std::string, std::string> daemons_used_by(const job_record& job);

std::string encode_job(const job_record& job);
/// Throws std::runtime_error for a newer format, and covey::error for damage.
job_record decode_job(std::string_view value);

}  // namespace peerd
