// What a job waits for, and the machines that could be added for it. Plain data that can be sent in a call.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace covey {

/// A kind of machine that an autoscaler can add, described by what one peer on it offers.
struct node_type {
    std::string name;                                  ///< as `peerd why` shows it
    std::uint32_t cpus = 1;                            ///< the peer's worker threads
    std::uint32_t gpus = 0;                            ///< whole GPUs
    std::uint32_t memory_mib = 0;                      ///< memory
    std::map<std::string, std::uint32_t> resources{};  ///< custom resources
    std::map<std::string, std::string> labels{};       ///< placement labels
    std::uint32_t max_nodes = UINT32_MAX;              ///< a gang that needs more of them fails at once

    /// Compares all members.
    friend bool operator==(const node_type&, const node_type&) = default;
};

/// Equal requests that wait for capacity. Each of them must fit on one peer.
struct demand {
    /// What waits. Values are part of the wire format.
    enum class source : std::uint8_t {
        call,   ///< calls, including the inputs of a map that have not become calls yet
        actor,  ///< actors, including those of pools and the instances of deployments
        gang,   ///< the missing slots of one gang or team
    };
    /// Where the slots of a gang must be. Values are part of the wire format.
    enum class layout : std::uint8_t { anywhere, one_host, separate_hosts };

    source from = source::call;                            ///< what waits
    std::string function{};                                ///< the readable name of what waits
    std::uint64_t count = 0;                               ///< how many requests
    double cores = 0;                                      ///< of each request; 1 for one that needs only a worker thread
    double gpus = 0;                                       ///< of each request; below 1, a share of one GPU
    std::uint32_t memory_mib = 0;                          ///< of each request
    std::map<std::string, std::uint32_t> resources{};      ///< custom resources of each request
    std::map<std::string, std::string> labels{};           ///< that the peer must have
    std::multimap<std::string, std::string> not_labels{};  ///< that the peer must not have
    layout hosts = layout::anywhere;                       ///< for a gang
    std::int64_t longest_ns = 0;                           ///< how long the oldest request has waited
};

/// The demand of all peers of a job.
struct job_demand {
    std::vector<demand> waiting;     ///< the longest wait first
    std::vector<std::string> peers;  ///< the names of the members; a worker that is not among them has not joined yet
};

}  // namespace covey
