// Carries demand from jobs to the autoscaler, and node types back.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/demand.hpp>
#include <covey/call/service_host.hpp>
#include <covey/mesh/view.hpp>

#include <optional>
#include <string>
#include <vector>

namespace peerd {

/// The label of a daemon that an autoscaler has started.
inline constexpr const char* node_type_label = "node-type";
/// A worker with this variable, such as "10s", leaves its job after so long without work.
inline constexpr const char* leave_when_idle_variable = "COVEY_LEAVE_WHEN_IDLE";

/// Returns the entry for a job's environment that gives its processes these node types from their start.
std::string node_types_variable(const std::vector<covey::node_type>& types);

// ---- for a job whose main process runs on this daemon and was started with `node_types_variable`. Thread-safe, and they do not block.

/// Returns nothing if there is no such job, or it has not reported yet.
std::optional<covey::job_demand> demand_of(const std::string& job);
void set_node_types(const std::string& job, const std::vector<covey::node_type>& types);

// ---- for the jobs of `peerd run --address`

struct launcher_demand {
    std::string job;
    covey::job_demand demand;
    std::vector<std::string> daemons;  ///< the names of those on which it has a peer, or is starting one
    std::vector<std::string> joining;  ///< those of them whose peer has not joined yet
};

/// Returns the daemons to which launchers report: at most three that no autoscaler has started.
std::vector<covey::peer_id> demand_collectors(const covey::mesh::view& view);
/// A remote function for the autoscaler, which needs the role deploy or peer. The types hold for five minutes.
std::vector<launcher_demand> exchange_demand(covey::context& ctx, std::vector<covey::node_type> types);
/// A remote function for launchers, which need the deploy role. The report holds for some seconds. Returns the node types.
std::vector<covey::node_type> report_demand(covey::context& ctx, launcher_demand report);
/// Sets the types that hold while no autoscaler has announced any. Call it before the peer joins.
void set_default_node_types(covey::service_host& services, std::vector<covey::node_type> types);

}  // namespace peerd
