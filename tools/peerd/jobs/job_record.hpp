// Submitted jobs as the record store keeps them. Both structs are stored formats: add to `extras` instead of adding members.
#pragma once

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

/// Keys of job_spec::extras that the scheduler sets, and that a resumed job keeps.
inline constexpr std::string_view history_extras = "history/";
/// The --storage of the job's first start that had one.
inline constexpr const char* storage_extra = "history/storage";
/// The name of the daemon whose default storage the latest start has left behind.
inline constexpr const char* left_storage_extra = "history/left-storage";
/// With a daemon's id appended: the name of a daemon of an earlier start, or of a worker that has left.
inline constexpr std::string_view earlier_daemon_extras = "history/daemon/";
/// Tells the job from others that had its ID: a number below all its tokens, a dash and random digits. Earlier versions set none.
inline constexpr const char* instance_extra = "history/instance";
inline constexpr const char* instance_variable = "COVEY_JOB_INSTANCE";

/// Keys of job_spec::extras with seconds, from --time-limit and --stop-grace.
inline constexpr const char* time_limit_extra = "time_limit";
inline constexpr const char* stop_grace_extra = "stop_grace";

/// The replicas of an app are jobs with the ids "app:NAME:SLOT", which no user can submit. They leave no record when they end.
inline constexpr std::string_view app_job_prefix = "app:";
inline bool is_replica_id(std::string_view id) noexcept { return id.starts_with(app_job_prefix); }
/// Returns the NAME in a replica's id.
inline std::string_view app_of_replica(std::string_view id) { return id.substr(0, id.rfind(':')).substr(app_job_prefix.size()); }
/// Keys of a replica's extras: the number that identifies its version of the app, and the id of a daemon that it gets only if no other fits.
inline constexpr const char* app_version_extra = "app/version";
inline constexpr const char* avoided_daemon_extra = "app/avoid";

/// The exit code of a start that has reached its time limit, as from timeout(1).
inline constexpr int timed_out_exit_code = 124;
/// The exit code by which a program asks not to be restarted.
inline constexpr int suspended_exit_code = 75;

struct job_resources {
    std::uint32_t cpus = 0;
    std::uint32_t gpus = 0;
    std::uint32_t memory_mib = 0;
    std::map<std::string, std::uint32_t> custom;
};

/// What the submitter asks for.
struct job_spec {
    std::string id;
    std::string program;             ///< its SHA-256
    std::vector<std::string> blobs;  ///< more hashes in the program_store, which are replicated, fetched and pinned like the program
    std::vector<std::string> argv;
    std::vector<std::string> environment;  ///< "NAME=value"
    std::string by;
    std::uint32_t peers = 1;
    job_resources needs;                        ///< of each peer
    std::map<std::string, std::string> where;   ///< labels that its daemons must have
    std::int32_t priority = 0;                  ///< higher starts first
    std::uint32_t max_restarts = 0;             ///< after the main process has failed
    std::uint32_t max_requeues = 100;           ///< after the daemon of the main process was lost
    std::map<std::string, std::string> extras;  ///< for launch steps and other owners of jobs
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

const char* phase_name(job_phase phase) noexcept;
/// Throws std::runtime_error for a specification that cannot be run.
void check_job_spec(const job_spec& spec);
/// Throws std::runtime_error unless it has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or digit, or is a replica's.
void check_job_id(const std::string& id);

/// Returns the name of "NAME" or "NAME=value". Throws std::runtime_error if it is empty.
std::string variable_name(const std::string& variable);
/// Throws as `variable_name`, and if the daemon sets that variable.
void check_job_variable(const std::string& variable);

/// Returns the number with which an extra begins, or `fallback`.
std::uint64_t number_extra(const job_spec& spec, const std::string& key, std::uint64_t fallback = 0);

/// Keeps the daemon of a share that is about to be removed. A job keeps about 250.
void note_earlier_daemon(job_spec& spec, const job_share& share);
/// Returns the names of the daemons of the job's shares and of its earlier ones, by decimal id.
std::map<std::string, std::string> daemons_used_by(const job_record& job);

std::string encode_job(const job_record& job);
/// Throws std::runtime_error for a newer format, and covey::error for damage.
job_record decode_job(std::string_view value);

}  // namespace peerd
