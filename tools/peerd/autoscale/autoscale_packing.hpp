// Packs demand onto the nodes that exist, and chooses cheap new nodes for the rest. It has no state.
#pragma once

#include <peerd/jobs/cluster_load.hpp>

#include <cstddef>

namespace peerd {

/// A daemon or a booting node. What the pointers name must outlive the packing.
struct spare_node {
    const resource_amounts* capacity;
    const label_map* labels;
    resource_amounts free;
    bool is_empty = false;   ///< a running job may take it whole
    bool is_needed = false;  ///< set if demand was packed onto it
};

struct type_on_offer {
    resource_amounts capacity;
    label_map labels;
    double price = 0;
    std::uint32_t available = 0;  ///< how many may be started now
};

struct node_packing {
    std::vector<std::size_t> new_nodes;  ///< indices of types
    std::vector<std::string> unmet;      ///< jobs that would use more nodes than there can be
};

/// Fills `spare` from the front. The jobs in `without_new_nodes` only claim what exists.
node_packing pack_needs(const std::vector<job_need>& needs, const std::set<std::string>& without_new_nodes, std::vector<spare_node>& spare,
                        std::vector<type_on_offer> types);

}  // namespace peerd
