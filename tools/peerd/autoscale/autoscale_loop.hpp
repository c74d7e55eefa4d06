// Connects a scaling_policy to a cluster and a provider.
//
// One autoscaler owns the record, and the others wait until it stops renewing it. Every start and stop follows a compare-and-set of
// that record, so an autoscaler that has been replaced decides nothing more.
#pragma once

#include <peerd/autoscale/autoscale_record.hpp>
#include <peerd/autoscale/provider.hpp>
#include <peerd/records/records.hpp>

#include <condition_variable>
#include <functional>
#include <future>
#include <list>
#include <mutex>

namespace peerd {

/// For one thread. Its functions block for some seconds at most, and throw std::exception if no daemon answers.
class scaled_cluster {
public:
    virtual ~scaled_cluster() = default;
    virtual record read_record() = 0;
    /// Returns the new version, or 0 if the record had another version or the outcome is unknown.
    virtual std::uint64_t write_record(std::uint64_t expected_version, const std::string& value) = 0;
    /// Returns nothing while the daemons have no leader that knows them. Queued jobs that fit neither them nor `types` are left out.
    /// Launchers are told to wait for the `promised` types.
    virtual std::optional<cluster_load> load(const std::vector<covey::node_type>& types, const std::vector<covey::node_type>& promised) = 0;
    /// Without the storage.
    virtual cluster_entrance entrance() = 0;
};

class autoscale_loop {
public:
    /// Besides those of the policy, `report` gets the events "active", "standby", "unmet" and "error".
    autoscale_loop(autoscale_config config, provider& nodes, scaled_cluster& cluster, std::function<void(const scaling_event&)> report);

    /// Runs until `request_stop`, and then closes the provider and hands the record back. The nodes keep running.
    void run();
    /// Thread-safe.
    void request_stop();

private:
    struct operation {
        scaling_event action;
        std::future<void> done;
    };

    void tick();
    bool take_over();
    bool store();
    void collect();
    void launch(const scaling_event& action, const cluster_load& load);
    void release();
    void report_once(const char* what, const std::string& why);

    const autoscale_config m_config;
    provider& m_provider;
    scaled_cluster& m_cluster;
    const std::function<void(const scaling_event&)> m_report;
    const std::uint64_t m_id;
    const std::vector<covey::node_type> m_types;

    std::mutex m_mutex;  // guards the next one
    bool m_is_stopping = false;
    std::condition_variable m_changed;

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

scaling_time scaling_now();
std::vector<covey::node_type> node_types_of(const scaling_rules& rules);
/// Explains an entry of `cluster_load::unsuited`.
std::string describe_unsuited(const std::string& job);

}  // namespace peerd
