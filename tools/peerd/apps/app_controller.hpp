// Applies replica_policy to an app's records and to the daemons' reports. No I/O.
//
// The leader controls scheduled replicas, through their job records. A local replica is controlled by its own daemon, which needs no
// leader for that. During a roll from one kind to the other both run the policy, and each carries out its own part.
#pragma once

#include <peerd/apps/app_records.hpp>
#include <peerd/apps/app_reports.hpp>
#include <peerd/jobs/job_record.hpp>

namespace peerd {

class app_controller {
public:
    using time = std::chrono::milliseconds;

    struct changes {
        std::vector<job_spec> starts;
        std::map<std::string, const char*> stops;  ///< job_record::stopped_by, by id
        std::map<std::string, setting> spare;      ///< replica_settings::spare, for others
        std::map<std::string, bool> permanent;     ///< replica_settings::is_permanent, for yet others
    };

    /// `home`: the daemon whose local replicas it controls, or 0 for the scheduled ones.
    app_controller(std::string name, daemon_id home) : m_name(std::move(name)), m_home(home) {}

    /// Returns true if a controller with that `home` starts the replicas of `app`.
    static bool is_in_charge(daemon_id home, const app_definition& app) { return home == (app.is_local() ? app.gateways[0].daemon : 0); }

    void on_failure(daemon_id daemon, const replica_report& replica, time now);
    /// `jobs`: of the app's replicas, if it controls the scheduled ones.
    changes step(const app_entry& entry, const std::vector<job_record>& jobs, const heard_reports& reports, time now);
    /// Returns the entry as it is to be written, if its rollout has succeeded or failed.
    std::optional<app_entry> conclusion(const app_entry& entry) const;

private:
    replica_policy::goal goal_of(const app_definition& app) const;
    replica_policy::replica replica_of(const job_record& job, const heard_reports& reports, time now) const;

    std::string m_name;
    daemon_id m_home;
    replica_policy m_policy;
    std::map<daemon_id, std::uint64_t> m_requests;
    std::map<std::string, time> m_degraded_since;
    bool m_has_stepped = false;
    daemon_id m_avoided = 0;  // where a start has last failed
    time m_avoided_until{};
    std::uint64_t m_concluded = 0;  // a rollout
    std::string m_failure;          // of that one
};

}  // namespace peerd
