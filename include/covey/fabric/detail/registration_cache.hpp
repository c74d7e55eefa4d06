// Whether libfabric caches registrations. The cache of verbs registers every region for remote writes, and keeps closed regions.
// Sources: vrb_mr_cache_add_region in libfabric's prov/verbs/src/verbs_mr.c, and fi_mr(3), "Memory Registration Cache".
#pragma once

#include <cstdlib>
#include <string_view>

namespace covey::detail {

inline constexpr const char* cache_monitor_variable = "FI_MR_CACHE_MONITOR";

/// Returns true unless the environment turns the cache off.
inline bool has_registration_cache() noexcept {
    const char* const monitor = std::getenv(cache_monitor_variable);
    if (monitor != nullptr && std::string_view(monitor) == "disabled") return false;
    const char* const count = std::getenv("FI_MR_CACHE_MAX_COUNT");
    return count == nullptr || std::string_view(count) != "0";
}

}  // namespace covey::detail
