// The replicas on this daemon. The job runner supervises their processes; this adds their ports, health checks and draining.
#pragma once

#include <peerd/apps/app_host.hpp>
#include <peerd/apps/app_records.hpp>
#include <peerd/apps/app_reports.hpp>
#include <peerd/apps/port_guard.hpp>
#include <peerd/apps/replica_health.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/jobs/job_runner.hpp>

namespace peerd {

/// Values of job_record::stopped_by. The second means that nothing waits for the replica to end. @{
inline constexpr const char* stopped_by_app = "its app";
inline constexpr const char* stopped_for_room = "its app, to make room";  ///< it does not wait for idle sessions
inline constexpr const char* stopped_by_scaling = "its app's scaling";
/// @}

/// Returns the job that runs a replica of the app's first version. `rollout`: the one that tries that version, or 0.
job_spec replica_spec(std::string id, const app_definition& app, std::uint64_t rollout);

/// Thread-safe.
class replica_host {
public:
    /// `changed` is set when `update` should be called.
    replica_host(job_runner& runner, program_store& programs, app_relay& relay, covey::scope& tasks, covey::event& changed)
        : m_runner(runner), m_programs(programs), m_relay(relay), m_tasks(tasks), m_changed(changed) {}

    /// The launch steps of a replica. The second comes after all that set variables. @{
    void add_port(const job_spec& spec, job_order& order, launch_options& launch);
    covey::task<void> add_files(const job_spec& spec, launch_options& launch);
    /// @}

    /// Follows the runner, and ends the replicas that have failed or drained. `is_leaving`: requests have no time limit of their own.
    std::vector<replica_report> update(const app_catalog& apps, bool is_leaving);
    /// Returns what is wrong with the app's replicas that serve, each thing once.
    std::set<std::string> warnings(const std::string& app) const;
    void start_local(job_spec spec);
    /// The chosen replicas get no more requests, and end after their last one. `is_idle`: they stop for lack of requests.
    void retire(const std::function<bool(const replica_report&)>& is_chosen, bool is_idle = false);
    /// The workspace of a local version outlasts its processes, so that a start after idleness costs only the exec.
    void keep_workspaces(const std::set<std::pair<std::string, std::uint64_t>>& versions);

private:
    using time = std::chrono::milliseconds;
    struct replica {
        replica_report report;
        descriptor reservation;  // of its port
        replica_health health;
        time ready_limit{};
        time health_timeout{};
        time drain_timeout{};
        time deadline = time::max();       // of its state; while stopping, when that began
        time seen_running{};               // when it was last not suspended
        time checked_since = time::max();  // by a check that has not ended
        bool lacks_mesh = false;           // its workers have nothing to join yet
        bool has_drain_timeout = false;
        bool is_read_only = false;
        bool has_failed_write = false;  // by its error output
        std::optional<bool> has_calls;  // spawned ones; nothing until it has been asked
        bool is_ending = false;
        bool is_idle = false;  // as given to `retire`, because a local one has no job record that could say so
        bool has_sessions = false;
        bool cuts_streams = false;  // it has no --drain-timeout, and a successor may have to wait for it
        std::optional<time> retired_at;
        bool may_linger = false;            // no successor waits for its volumes
        std::optional<time> unready_since;  // while it is offered only for its sessions
        std::shared_ptr<port_guard> guard;  // once it is launched
        std::optional<time> wrong_since;    // see replica_health::verdict::wrong
        std::optional<time> closed_since;   // while it neither listens nor has requests
    };

    std::shared_ptr<replica> replica_for(const job_spec& spec, std::uint64_t token, bool has_main);
    std::string check_deadline(replica& each, time now);
    covey::task<void> wait_for_calls(std::shared_ptr<replica> each, health_check question);
    void follow(const std::shared_ptr<replica>& followed, const replica_attempt& attempt, bool is_leaving, bool has_app);
    /// Withdraws a replica that is not ready once its sessions are over, or their time is. Returns true until then.
    bool serves_sessions(replica& each, time limit, bool waits_for_requests);
    void enter(replica& each, replica_state state);
    covey::task<void> keep_checking(std::shared_ptr<replica> each);
    covey::task<void> watch_listener(std::shared_ptr<replica> each, std::uint16_t port);
    bool note_check(replica& each, health_result found);

    job_runner& m_runner;
    program_store& m_programs;
    app_relay& m_relay;
    covey::scope& m_tasks;
    covey::event& m_changed;
    mutable std::mutex m_mutex;                                                                      // guards the rest, and the replicas
    std::map<std::pair<std::string, std::uint64_t>, std::shared_ptr<replica>> m_replicas;            // by id and token
    std::map<std::pair<std::string, std::uint64_t>, std::shared_ptr<const workspace>> m_workspaces;  // by app and version
    std::uint64_t m_last_token = 0;
};

}  // namespace peerd
