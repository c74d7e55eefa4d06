// How libfabric's verbs provider is sized for a host. It reads these settings from the environment, once, when it starts.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <optional>

namespace covey::detail {

inline constexpr const char* rxm_buffer_variable = "FI_OFI_RXM_BUFFER_SIZE";
/// covey sends no messages through libfabric, so its buffers need to hold only headers.
inline constexpr const char* rxm_small_buffer = "256";
inline constexpr std::uint64_t rxm_default_buffer_bytes = 16384;

/// Null keeps libfabric's default.
struct verbs_tuning {
    const char* buffer_size = nullptr;
    const char* universe_size = nullptr;  ///< each unit is 256 entries of a completion queue, which cards pin
};

/// Endpoints connect only if their buffer sizes are equal, so the default stays wherever it leaves room for objects.
constexpr verbs_tuning tune_verbs(std::optional<std::uint64_t> locked_memory_limit, bool has_soft_roce) noexcept {
    if (locked_memory_limit && *locked_memory_limit < (std::uint64_t{128} << 20)) return {rxm_small_buffer, "16"};
    return {nullptr, has_soft_roce ? "64" : nullptr};  // its queues have at most 32,767 entries
}

/// Returns the number of peers that an endpoint's completion queue is sized for. More can overrun it: fi_rxm(7), "Known issues".
inline std::uint64_t rxm_max_peers() noexcept {
    constexpr std::uint64_t default_peers = 1024;  // ofi_universe_size in libfabric's src/common.c
    const char* const size = std::getenv("FI_UNIVERSE_SIZE");
    const std::uint64_t peers = size != nullptr ? std::strtoull(size, nullptr, 0) : 0;
    return peers != 0 ? peers : default_peers;
}

/// Returns the locked memory of a port's first connections: three pools of 1,024 buffers, which libfabric pins only when it connects.
constexpr std::uint64_t verbs_connection_bytes(std::uint64_t buffer_bytes) noexcept {
    constexpr std::uint64_t pools = 3, buffers = 1024, header_bytes = 512;
    return pools * buffers * (buffer_bytes + header_bytes);
}

}  // namespace covey::detail
