// A launcher's side of autoscaling: it reports its job's demand, and learns the node types.
#pragma once

#include <peerd/hosting/demand.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_scaling.hpp>

namespace peerd {

/// Thread-safe.
class demand_reporter {
public:
    /// `threads`: of each peer; 0: a node's CPUs.
    explicit demand_reporter(unsigned threads) : m_threads(threads) {}

    /// Returns the latest report of the main process.
    covey::job_demand demand() { return m_file.demand().value_or(covey::job_demand{}); }
    covey::task<void> exchange(std::vector<covey::peer_id> daemons, launcher_demand report);
    /// Returns nothing unless an autoscaler has started that daemon.
    std::optional<covey::node_type> type_of(const covey::member& daemon) const;
    /// Both add what a peer has to know: one that runs here, and one on another machine, which may be such a node.
    void add_to(std::vector<std::string>& environment) const;
    void add_to(job_order& order, const std::optional<covey::node_type>& node) const;

private:
    const unsigned m_threads;
    job_scaling m_file;
    mutable std::mutex m_mutex;
    std::vector<covey::node_type> m_types;  // guarded
};

}  // namespace peerd
