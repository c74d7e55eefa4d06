// What control groups grant this process: /sys/fs/cgroup in its two versions.
#pragma once

#include <algorithm>
#include <cstdint>
#include <fstream>
#include <istream>
#include <string>

namespace covey::detail {

/// CPUs' worth of time that the control group in `folder` grants, rounded up; 0: no limit is written there.
inline unsigned cgroup_cpus(const std::string& folder) {
    double quota = 0;
    double period = 0;
    if (std::ifstream v2(folder + "/cpu.max"); v2 >> quota >> period) {  // "max 100000" reads as no number
    } else {
        std::ifstream quota_file(folder + "/cpu.cfs_quota_us");
        std::ifstream period_file(folder + "/cpu.cfs_period_us");
        if (!(quota_file >> quota) || !(period_file >> period)) return 0;
    }
    if (quota <= 0 || period <= 0) return 0;
    return static_cast<unsigned>(std::clamp((quota + period - 1) / period, 1.0, 4096.0));
}

/// MiB of memory that the control group in `folder` grants; 0: no limit is written there.
inline std::uint32_t cgroup_memory_mib(const std::string& folder) {
    constexpr std::uint64_t none = std::uint64_t{1} << 52;  // "max", or in version 1 some exabytes
    std::uint64_t least = none;
    // Above memory.high the kernel throttles the process almost to a halt.
    for (const char* const name : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
        if (std::uint64_t bytes = 0; std::ifstream(folder + name) >> bytes) least = std::min(least, bytes);
    }
    return least == none ? 0 : static_cast<std::uint32_t>(std::max<std::uint64_t>(least >> 20, 1));
}

/// The tightest limit on the way from a process's control group to the root: the least that `limit(folder)` gives, but for 0. `groups`: what /proc/<pid>/cgroup
/// says; `root`: where the groups are mounted; `controller`: "cpu" or "memory".
template <class Limit>
auto tightest_limit(std::istream& groups, const std::string& root, const std::string& controller, Limit limit) {
    decltype(limit(root)) least = 0;
    for (std::string line; std::getline(groups, line);) {  // "0::/path", or "4:cpu,cpuacct:/path" in version 1
        const std::size_t first = line.find(':');
        const std::size_t second = line.find(':', first + 1);
        if (second == std::string::npos) continue;
        const std::string controllers = "," + line.substr(first + 1, second - first - 1) + ",";
        if (controllers != ",," && controllers.find("," + controller + ",") == std::string::npos) continue;
        const std::string mount = controllers == ",," ? root : root + "/" + controller;
        // In a container the path may be one of the host, which is not there; its own group is then at the mount.
        for (std::string path = line.substr(second + 1);; path.resize(path.find_last_of('/'))) {
            if (const auto here = limit(mount + path)) least = least == 0 ? here : std::min(least, here);
            if (path.find_last_of('/') == std::string::npos) break;
        }
    }
    return least;
}
inline unsigned cgroup_cpus(std::istream& groups, const std::string& root) {
    return tightest_limit(groups, root, "cpu", [](const std::string& folder) { return cgroup_cpus(folder); });
}
inline std::uint32_t cgroup_memory_mib(std::istream& groups, const std::string& root) {
    return tightest_limit(groups, root, "memory", [](const std::string& folder) { return cgroup_memory_mib(folder); });
}

/// Returns what `read`, one of the two above, finds for this process; 0 if it finds no limit, or runs out of memory.
inline std::uint32_t own_cgroup_limit(std::uint32_t (*read)(std::istream&, const std::string&)) noexcept {
    try {
        std::ifstream groups("/proc/self/cgroup");
        return read(groups, "/sys/fs/cgroup");
    } catch (...) {
        return 0;
    }
}

}  // namespace covey::detail
