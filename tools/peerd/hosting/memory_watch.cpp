#include <peerd/hosting/memory_watch.hpp>

#include <peerd/hosting/cgroup_tree.hpp>

#include <algorithm>
#include <fstream>

namespace peerd {

namespace {

/// Returns 0 for "max".
std::uint64_t read_cgroup_number(const std::string& path) {
    std::uint64_t number = 0;
    std::ifstream(path) >> number;
    return number;
}

std::uint64_t unreclaimable_bytes(const std::string& folder) {
    std::ifstream counters(folder + "/memory.stat");
    std::uint64_t sum = 0, bytes = 0;
    for (std::string name; counters >> name >> bytes;) {
        for (const char* const kind : {"anon", "shmem", "kernel_stack", "pagetables", "sock", "slab_unreclaimable"})
            sum += name == kind ? bytes : 0;
    }
    return sum;
}

}  // namespace

std::unique_ptr<memory_watch> memory_watch::create(const std::string& folder) {
    return read_cgroup_number(folder + "/memory.oom.group") == 1 ? std::make_unique<memory_watch>(folder) : nullptr;
}

bool memory_watch::is_nearly_full(clock::time_point now) {
    constexpr std::uint64_t max_growth_bytes_per_ms = 8 << 20;
    constexpr std::uint64_t min_pause_ms = 10, max_pause_ms = 1000;
    if (now < m_next_check) return false;
    const std::uint64_t limit = read_cgroup_number(m_folder + "/memory.max");  // a pod can be resized
    const std::uint64_t allowed = limit == 0 ? UINT64_MAX : limit - daemon_reserve_bytes(limit);
    const std::uint64_t left = allowed - std::min(allowed, unreclaimable_bytes(m_folder));
    m_next_check = now + std::chrono::milliseconds(std::clamp(left / max_growth_bytes_per_ms, min_pause_ms, max_pause_ms));
    return left == 0;
}

}  // namespace peerd
