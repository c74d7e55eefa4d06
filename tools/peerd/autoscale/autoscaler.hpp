// Connects a scaling_policy to a cluster and a provider, on a thread of its own.
//
// One autoscaler owns the record, and the others wait until it stops renewing it. Every start and stop follows a compare-and-set of
// that record, so an autoscaler that has been replaced decides nothing more.
#pragma once

#include <peerd/autoscale/autoscale_cluster.hpp>
#include <peerd/autoscale/autoscale_record.hpp>

#include <future>
#include <list>
#include <thread>

namespace peerd {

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
