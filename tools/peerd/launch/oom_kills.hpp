// Tells an out-of-memory kill from any other SIGKILL.
#pragma once

#include <covey/sched/detail/cgroup.hpp>
#include <covey/util/cgroup.hpp>

#include <cstdint>
#include <fstream>
#include <optional>
#include <string>

namespace peerd {

using covey::util::read_counter;

inline std::optional<std::uint64_t> read_oom_kills(const std::string& path) { return read_counter(path, "oom_kill"); }

/// Returns how many processes the kernel has killed for memory in this process's cgroup (v1 or v2), or else on this machine.
/// `root` is a prefix for /proc and /sys.
inline std::uint64_t count_oom_kills(const std::string& root = {}) {
    std::optional<std::uint64_t> innermost;
    std::ifstream groups(root + "/proc/self/cgroup");
    covey::detail::tightest_limit(groups, root + "/sys/fs/cgroup", "memory", [&innermost](const std::string& folder) {
        if (!innermost) innermost = read_oom_kills(folder + "/memory.events");
        if (!innermost) innermost = read_oom_kills(folder + "/memory.oom_control");
        return 0;
    });
    return innermost ? *innermost : read_oom_kills(root + "/proc/vmstat").value_or(0);
}

}  // namespace peerd
