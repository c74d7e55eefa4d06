// The apps on one daemon: connects its ports, replicas and controllers to the records and to the other daemons.
#pragma once

#include <peerd/apps/access_files.hpp>
#include <peerd/apps/app_addresses.hpp>
#include <peerd/apps/app_controller.hpp>
#include <peerd/apps/app_gateway.hpp>
#include <peerd/apps/app_host.hpp>
#include <peerd/apps/replica_host.hpp>
#include <peerd/jobs/job_files.hpp>

#include <covey/task/async_mutex.hpp>

namespace peerd {

/// Thread-safe.
class app_service {
public:
    using time = std::chrono::milliseconds;

    struct setup {
        std::string machine;
        std::string bound_host;  ///< these two are IP addresses of the daemon
        std::string advertised_host;
        std::string addresses_file;
        covey::event& changed;          ///< `update` should be called
        covey::event& records_changed;  ///< `synchronize` should be called
        covey::event& jobs_changed;     ///< the scheduler should plan
        std::function<forwarded_addresses(const gateways_by_app&)> forward;
    };

    app_service(job_files& files, job_runner& runner, const secret_store& secrets, covey::scope& tasks, setup how);

    /// Does all that needs no leader. Call it several times a second.
    void update();
    /// Reads the records if that is due or `is_forced`, and writes what the controllers have decided. Call it several times a second.
    covey::task<void> synchronize(bool is_forced);
    void hear(apps_report report);

    /// A launch step for all jobs.
    covey::task<void> add_variables(const job_spec& spec, job_order& order, launch_options& launch);
    /// Returns the COVEY_APPS_FILE of a user, and creates its folder. Blocks.
    std::string addresses_file_of(const std::string& user) const;
    replica_host& replicas() noexcept { return m_replicas; }

    /// Throws std::runtime_error unless this daemon can read the version's token and certificate.
    covey::task<void> check_credentials(app_version version, bool is_exposed);
    std::string reserve_port(const std::string& name, const std::string& listen);
    /// Returns what this daemon has heard, which is complete if it is a gateway of the app.
    app_details details(const std::string& name) const;
    /// Returns what is wrong with the app's token and replicas here, and with the responses that this gateway has seen.
    std::vector<std::string> warnings(const std::string& name) const;
    const access_files& access_logs() const noexcept { return m_access_files; }

    /// Has the scheduled replicas replaced on other daemons.
    void begin_leaving();
    /// Closes the ports, and blocks until all requests have ended or `limit` is over. Returns the number of apps that still had some.
    std::size_t close(time limit);

private:
    struct app {
        app_gateway gateway;
        std::optional<app_controller> local{};
        std::optional<app_controller> scheduled{};
        std::uint64_t starts = 0;
        std::string failure{};  // of the current version, until a replica is ready
        time refuses_until{};
    };

    app& app_named(const std::string& name);
    const app_entry& entry_of(const std::string& name) const;
    bool take(apps_report report, time now);
    void note_change(const std::string& name, const apps_report& from, const replica_report& replica, const replica_report* before,
                     time now);
    void control_local(const std::string& name, app& each, time now);
    std::set<daemon_id> recipients_of(const apps_report& own) const;
    bool is_read_due(const store_status& status) const;
    std::vector<app_version> served_versions(const app_catalog& apps) const;
    covey::task<std::optional<record_map>> read_secrets(std::vector<app_version> versions);
    void adopt(app_catalog apps, const record_map& records, std::optional<record_map> sealed);
    void write_addresses(const std::map<std::string, std::string>& all);
    void continue_without_records();
    std::optional<record_write> publish_keys(const record_map& records) const;
    std::vector<record_write> control_scheduled(const record_map& records, const store_status& status);
    app_catalog conclusions() const;
    std::set<std::string> busy_apps(bool waits_for_successors);

    record_store& m_records;
    const secret_store& m_secrets;
    const setup m_setup;
    app_relay m_relay;
    replica_host m_replicas;
    report_sender m_sender;
    access_files m_access_files;
    covey::async_mutex m_synchronizing;
    std::map<std::string, std::string> m_addresses;  // as written, by user; guarded by that
    mutable std::mutex m_mutex;                      // guards the rest
    app_catalog m_catalog;                           // these three change under both mutexes
    gateway_credentials m_credentials;
    std::optional<time> m_read_at;
    heard_reports m_reports;
    std::map<std::string, app> m_apps;
    std::uint64_t m_term = 0;  // in which this daemon leads
    time m_leads_since{};
    bool m_is_leaving = false;
    bool m_is_closing = false;
};

}  // namespace peerd
