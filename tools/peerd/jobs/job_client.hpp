// A command's side of the daemons' jobs: finding a daemon, waiting for a job and printing its log.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_record.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/scope.hpp>

#include <atomic>
#include <functional>
#include <optional>
#include <set>

namespace peerd {

inline constexpr covey::duration records_deadline = std::chrono::seconds(15);

template <class... Args>
auto ask_daemon(observer& looking, covey::peer_id daemon, covey::duration deadline, Args&&... args) {
    looking.wait_for(daemon);
    return looking.call(covey::on(daemon, {.deadline = deadline}), std::forward<Args>(args)...);
}

/// Returns how long a command and its daemon wait for each other when the network fails: COVEY_RECONNECT_TIMEOUT, or ten minutes.
/// Throws std::runtime_error for a bad value.
std::chrono::seconds reconnect_timeout();
inline constexpr std::chrono::seconds max_reconnect_timeout = std::chrono::hours(24);

/// Returns a time in UTC, such as 2026-01-31T12:00:00.250Z.
std::string timestamp_text(std::int64_t time_ms);

/// Returns the daemons with a state directory, the one that was asked first.
std::vector<covey::member> state_daemons(observer& looking);
/// Prefers a daemon without a fault, which can store a program. Throws std::runtime_error if there is none at all.
covey::peer_id find_state_daemon(observer& looking);
/// Returns the daemons that take programs, by name.
std::vector<covey::member> machines_of(observer& looking);
/// Calls `ask` for each of those, and reports its failures on standard error.
void for_each_machine(observer& looking, const std::function<void(const covey::member&)>& ask);

/// Both return nothing if no daemon keeps records.
std::optional<job_record> find_submitted(observer& looking, const std::string& id);
std::vector<job_record> list_submitted(observer& looking, bool with_ended);

struct log_options {
    std::optional<std::size_t> tail;  ///< print only so many of the lines that exist already
    bool has_timestamps = false;
    std::optional<std::uint32_t> task{};               ///< of an array: print only its lines, and the daemons' own
    const std::atomic<bool>* gives_up = nullptr;       ///< once it is set, a wait throws std::runtime_error
    std::function<void(const std::string&)> reader{};  ///< gets whole lines, which are then not printed
    std::uint64_t hold = 0;                            ///< the number of the reader's log_hold, if it has one
    bool accepts_all_starts = false;                   ///< otherwise output that a restart has repeated in a pipe or file is a failure
    bool is_exact = false;                             ///< standard output is not cut into lines, and no part of it may be missing
};

/// While it exists, a job waits for the reader of its log before any output would be removed. It may be made before the job.
class log_hold {
public:
    log_hold(observer& looking, std::string id);
    log_hold(const log_hold&) = delete;
    log_hold& operator=(const log_hold&) = delete;
    ~log_hold();

    std::uint64_t number() const noexcept { return m_number; }

private:
    covey::task<void> hold_everywhere();
    covey::task<void> hold_at(covey::peer_id daemon);

    observer& m_looking;
    const std::string m_id;
    const std::uint64_t m_number;
    std::set<covey::peer_id> m_daemons;  // that have a call; for the observer's thread
    covey::scope m_calls;
};

/// Returns when the job has ended. When daemons fail, it connects again to any that it has seen.
/// `is_enough` can end the wait earlier. It gets null while no daemon answers, and may throw then.
job_record wait_for_job(observer& looking, const mesh_options& mesh, const std::string& id, const std::optional<log_options>& log,
                        const std::function<bool(const job_record*)>& is_enough = {});
/// Says on standard error why a job has not succeeded, if it has not.
void print_end_of_job(const job_record& job);
/// Says there which files a job has had, if it has failed without a --working-dir.
void print_sent_files(const job_record& job);
/// Prints the job's output so far. Throws if some of it was removed, unless the options have a `tail` or a `reader`.
void print_job_log(observer& looking, const job_record& job, bool json, const log_options& options);

}  // namespace peerd
