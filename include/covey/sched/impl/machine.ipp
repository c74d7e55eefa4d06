#pragma once

#include <covey/sched/detail/cgroup.hpp>
#include <covey/sched/detail/gpu_devices.hpp>
#include <covey/sched/detail/mig_devices.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cstdlib>
#include <utility>

#include <sys/prctl.h>
#include <unistd.h>

namespace covey {

COVEY_INLINE std::uint32_t machine_memory_mib() noexcept {
    const long pages = sysconf(_SC_PHYS_PAGES), bytes = sysconf(_SC_PAGE_SIZE);
    const auto all = pages > 0 && bytes > 0
                         ? static_cast<std::uint32_t>((static_cast<std::uint64_t>(pages) * static_cast<std::uint64_t>(bytes)) >> 20)
                         : 0;
    const std::uint32_t granted = detail::own_cgroup_limit(detail::cgroup_memory_mib);
    return granted == 0 ? all : std::min(all, granted);
}

COVEY_INLINE std::vector<std::string> machine_gpus() {
    std::vector<std::string> all;
    if (const char* text = std::getenv("CUDA_VISIBLE_DEVICES")) {
        for (std::string one;; ++text) {
            if (*text != ',' && *text != '\0') {
                one += *text;
                continue;
            }
            // The list ends at the first entry that is no index or UUID. Source: CUDA's Programming Guide, "CUDA Environment Variables".
            const std::size_t start = one.find_first_not_of(" +");
            if (start == std::string::npos) return all;
            const bool is_uuid = one.compare(start, 4, "GPU-") == 0 || one.compare(start, 4, "MIG-") == 0;
            if (!is_uuid && (one[start] < '0' || one[start] > '9')) return all;
            all.push_back(std::exchange(one, {}));
            if (*text == '\0') return all;
        }
    }
    const bool may_create_nodes =
        ::access("/usr/bin/nvidia-modprobe", X_OK) == 0 && prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) == 0;  // setuid
    const std::size_t count = detail::count_accessible_gpus("", may_create_nodes);
    if (count != 0 && detail::has_mig_devices()) all = detail::list_gpus_by_uuid();
    if (!all.empty()) return all;
    while (all.size() < count) all.push_back(std::to_string(all.size()));
    return all;
}

}  // namespace covey
