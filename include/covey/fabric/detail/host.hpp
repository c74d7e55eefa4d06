// What the host offers for RDMA, found without starting libfabric.
#pragma once

#include <glob.h>
#include <sys/resource.h>

#include <string>

namespace covey::detail {

inline bool any_path_matches(const char* pattern) noexcept {
    glob_t found{};
    const bool matches = ::glob(pattern, GLOB_NOSORT, nullptr, &found) == 0;
    ::globfree(&found);
    return matches;
}

inline bool has_rdma_card() noexcept { return any_path_matches("/sys/class/infiniband/*") || any_path_matches("/sys/class/cxi/*"); }

/// The efa and opx providers need libfabric's memory monitor for internal buffers.
inline bool needs_memory_monitor() noexcept {
    return any_path_matches("/sys/bus/pci/drivers/efa/*:*") || any_path_matches("/sys/bus/pci/drivers/hfi1/*:*");
}

/// Describes RLIMIT_MEMLOCK, which bounds the memory registered with a card, and how to raise it.
inline std::string describe_locked_memory() {
    rlimit limit{};
    if (::getrlimit(RLIMIT_MEMLOCK, &limit) != 0) return "unknown";
    if (limit.rlim_cur == RLIM_INFINITY) return "unlimited";
    return std::to_string(limit.rlim_cur >> 10) + " KiB; raise it with `ulimit -l unlimited` or LimitMEMLOCK=infinity";
}

}  // namespace covey::detail
