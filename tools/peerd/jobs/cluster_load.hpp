// What a cluster has and what waits in it, as the scheduler tells the autoscaler. These structs are sent in calls.
#pragma once

#include <peerd/records/records.hpp>

#include <covey/call/demand.hpp>

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace peerd {

/// The label of `peerd up --price`, and the one that names the type of an autoscaled node.
inline constexpr const char* price_label = "price";
inline constexpr const char* autoscaled_label = "node-type";

using label_map = std::map<std::string, std::string>;

/// A user may give a fixed daemon a type's label too.
inline bool is_autoscaled_daemon(const label_map& labels) { return labels.contains(worker_label) && labels.contains(autoscaled_label); }

struct resource_amounts {
    double cpus = 0;
    double gpus = 0;
    double memory_mib = 0;
    std::map<std::string, std::uint32_t> custom{};

    friend bool operator==(const resource_amounts&, const resource_amounts&) = default;
};

void multiply_needs(resource_amounts& needs, std::uint64_t times);

/// What one process, call or actor asks of a node.
struct request_shape {
    resource_amounts needs;
    label_map labels{};
    std::multimap<std::string, std::string> not_labels{};
    bool wants_own_node = false;  ///< at most one of its kind fits on a node

    friend bool operator==(const request_shape&, const request_shape&) = default;
};

struct resource_request {
    request_shape shape;
    std::uint64_t count = 0;
};

/// What one job waits for.
struct job_need {
    std::string job;
    /// A queued job has one request, needs all of it at once, and shares nodes. A running job takes whole nodes, as many as it gets.
    bool is_queued = false;
    std::vector<resource_request> requests{};
    std::uint32_t max_nodes = UINT32_MAX;  ///< of a running job: how many more it may take
    std::uint32_t extra_workers = 0;       ///< of a running job: how many have joined it
};

struct host_load {
    std::string name;
    resource_amounts capacity{};
    resource_amounts free{};
    label_map labels{};
    bool is_answering = true;
    bool is_closing = false;
    bool is_busy = false;        ///< it has processes, or has been assigned some
    std::int64_t silent_ms = 0;  ///< since its last report
    bool has_fault = false;
};

struct cluster_load {
    std::vector<host_load> hosts;
    std::vector<job_need> needs;        ///< in the order in which the scheduler serves them
    std::set<std::string> cordoned;     ///< the scheduler assigns nothing more to these nodes
    std::string storage;                ///< the leader's --storage, which new nodes get
    std::vector<std::string> unsuited;  ///< queued jobs that the daemons and node types could never run
};

resource_amounts amounts_of(const covey::node_type& type);
/// Returns at most UINT32_MAX.
std::uint64_t count_fitting(const request_shape& shape, const resource_amounts& free, const label_map& labels);
/// Takes as many of `count` as fit out of `free`, and returns their number.
std::uint64_t take_fitting(const request_shape& shape, std::uint64_t count, resource_amounts& free, const label_map& labels);
/// Removes from `requests` what one node serves, in their order. Returns false if that is nothing.
bool serve_requests(std::vector<resource_request>& requests, resource_amounts free, const label_map& labels);
/// Returns true if both need the same kind of resource.
template <class Amounts>
bool need_same_resource(const Amounts& a, const Amounts& b) {
    return (a.cpus > 0 && b.cpus > 0) || (a.gpus > 0 && b.gpus > 0) || (a.memory_mib > 0 && b.memory_mib > 0) ||
           std::ranges::any_of(a.custom, [&b](const auto& need) { return b.custom.contains(need.first); });
}

/// Returns the most demanding requests first.
std::vector<resource_request> requests_of(const covey::job_demand& demand);

}  // namespace peerd
