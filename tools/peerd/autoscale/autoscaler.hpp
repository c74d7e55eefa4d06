// Connects a scaling_policy to a cluster and a provider, on a thread of its own.
//
// One autoscaler owns the record, and the others wait until it stops renewing it. Every start and stop follows a compare-and-set of
// that record, so an autoscaler that has been replaced decides nothing more.
#pragma once

#include <peerd/autoscale/autoscale_record.hpp>
#include <peerd/autoscale/provider.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/demand.hpp>
#include <peerd/records/record_store.hpp>

#include <future>
#include <list>
#include <thread>

namespace peerd {

/// The autoscaler's connection to the daemons.
/// For one thread. Its functions block for some seconds at most, and throw std::exception if no daemon answers.
class scaled_cluster {
public:
    /// `own`: the peer of the daemon in which the autoscaler runs. Without one it joins as an observer.
    scaled_cluster(mesh_options mesh, covey::peer* own);

    record read_record();
    /// Returns the new version, or 0 if the record had another version or the outcome is unknown.
    std::uint64_t write_record(std::uint64_t expected_version, const std::string& value);
    /// Returns nothing while the daemons have no leader that knows them. Queued jobs that fit neither them nor `types` are left out.
    /// Launchers are told to wait for the `promised` types.
    std::optional<cluster_load> load(const std::vector<covey::node_type>& types, const std::vector<covey::node_type>& promised);
    /// Without the storage.
    cluster_entrance entrance();

private:
    covey::peer& self() { return m_own != nullptr ? *m_own : m_observer->self(); }
    covey::peer_id choose_daemon();
    template <class Result, class... Parameters, class... Args>
    Result ask(covey::task<Result> (&function)(covey::context&, Parameters...), const Args&... args);
    std::map<std::string, launcher_demand> launcher_demands(const std::vector<covey::node_type>& types);

    mesh_options m_mesh;
    covey::peer* const m_own;
    std::optional<observer> m_observer;
    std::vector<std::string> m_addresses;  // of the fixed daemons; never empty
    std::size_t m_attempt = 0;
    covey::peer_id m_daemon;
    bool m_has_failed = false;
    bool m_has_asked_for_key = false;  // since the last load
    std::string m_secrets_key_file;    // on a daemon's machine
    std::chrono::milliseconds m_answered = steady_ms();
};

std::vector<covey::node_type> node_types_of(const scaling_rules& rules);
/// Explains an entry of `cluster_load::unsuited`.
std::string describe_unsuited(const std::string& job);
void print_scaling_event(const scaling_event& event, bool json);

/// Besides the events of the policy, it prints "active", "standby", "unmet" and "error".
class autoscaler {
public:
    /// Reads the configuration, and throws std::exception if it is bad.
    autoscaler(const std::string& config_file, mesh_options mesh)
        : m_mesh(std::move(mesh)), m_config(read_autoscale_config(config_file)), m_provider(make_provider(m_config)) {}
    /// Closes the provider and hands the record back. The nodes keep running.
    ~autoscaler();

    /// `own`: the peer of the daemon in which it runs, which must outlive it; or null.
    void start(covey::peer* own);

private:
    struct operation {
        scaling_event action;
        std::future<void> done;
    };

    void run(const std::future<void>& ending);
    void tick();
    bool take_over();
    bool store();
    void collect();
    void launch(const scaling_event& action, const cluster_load& load);
    void release();
    void report(const scaling_event& event) const { print_scaling_event(event, m_mesh.json); }
    void report_once(const char* what, const std::string& why);

    const mesh_options m_mesh;
    const autoscale_config m_config;
    const std::unique_ptr<provider> m_provider;
    const std::uint64_t m_id = random_id();
    const std::vector<covey::node_type> m_types = node_types_of(m_config.rules);
    std::optional<scaled_cluster> m_cluster;
    std::promise<void> m_end;
    std::thread m_thread;

    std::optional<scaling_policy> m_policy;  // while this autoscaler owns the record
    record m_record;                         // as last read or written
    scaling_time m_record_since{};
    bool m_is_standby = false;
    std::map<std::string, scaling_time> m_reported;
    bool m_had_unmet = false;
    std::set<std::string> m_unsuited;  // the jobs that have been reported as such
    scaling_time m_list_asked{};
    scaling_time m_next_list{};
    std::future<std::vector<std::string>> m_listing;
    std::list<operation> m_operations;
};

}  // namespace peerd
