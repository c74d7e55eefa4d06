// Which of libfabric's providers there are, and which of them covey takes.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace covey::fabric {

/// A device, or a kind of network, through which libfabric reaches the memory of other processes.
struct provider {
    std::string name;                   ///< as libfabric writes it: "verbs;ofi_rxm"
    std::string device;                 ///< "mlx5_0"
    std::string address;                ///< of this machine there; empty if it is no IP address
    std::string refused;                ///< why covey does not take it; empty: it may
    std::uint64_t bits_per_second = 0;  ///< of its link; 0: unknown
    int numa_node = -1;                 ///< that the card is attached to; -1: unknown
};

/// All of them, in the order in which covey would take them. Blocks for a quarter of a second or so.
std::vector<provider> providers();

}  // namespace covey::fabric

#ifndef COVEY_COMPILED
#include <covey/fabric/impl/provider.ipp>
#endif
