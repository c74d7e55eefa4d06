#pragma once

#include <covey/sched/concurrency.hpp>
#include <covey/sched/detail/cgroup.hpp>

#include <sched.h>

#include <algorithm>
#include <cstdlib>
#include <thread>

namespace covey {

COVEY_INLINE unsigned available_cpus() noexcept {
    cpu_set_t mask;
    CPU_ZERO(&mask);
    if (sched_getaffinity(0, sizeof mask, &mask) == 0) return static_cast<unsigned>(std::max(1, CPU_COUNT(&mask)));
    return std::max(1u, std::thread::hardware_concurrency());
}

COVEY_INLINE unsigned default_concurrency() noexcept {
    if (const char* text = std::getenv("COVEY_THREADS")) {
        const int wanted = std::atoi(text);
        if (wanted > 0) return static_cast<unsigned>(std::min(wanted, 4096));
    }
    const unsigned cpus = available_cpus();
    const unsigned granted = detail::own_cgroup_limit(detail::cgroup_cpus);
    return granted == 0 ? cpus : std::min(cpus, granted);
}

}  // namespace covey
