// How a peer's large objects used RDMA, and why some did not.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace covey {

/// Transfers that used the peer's links instead of RDMA for one reason.
struct rdma_fallback {
    std::string reason;       ///< a fixed name such as "read_failed"; docs/concepts/gpu-rdma.md lists them
    std::uint64_t count = 0;  ///< transfers
    std::string message;      ///< the cause of the first one, as it was logged
};

/// Counts since the peer started. They stay empty in a program that neither links covey::fabric nor sets a carrier.
struct rdma_statistics {
    std::uint64_t reads = 0;               ///< objects fetched over RDMA
    std::uint64_t bytes = 0;               ///< their total size
    std::vector<rdma_fallback> fallbacks;  ///< one entry for each reason that has occurred

    /// Returns the number of fallbacks for a reason.
    std::uint64_t fallback_count(std::string_view reason) const noexcept {
        for (const rdma_fallback& each : fallbacks) {
            if (each.reason == reason) return each.count;
        }
        return 0;
    }
};

}  // namespace covey
