// The cgroups of a daemon to which one is delegated: `daemon` for itself, and below `jobs` one for each process that it starts.
#pragma once

#include <peerd/launch/control_group.hpp>

#include <chrono>
#include <memory>
#include <string>
#include <utility>

namespace peerd {

struct delegation {
    std::string folder;    ///< of the delegated cgroup; empty if there is none
    std::string obstacle;  ///< why a daemon in this process cannot use it; empty if it can
    bool has_memory = false;
    bool has_cpu = false;

    /// Says which options of jobs are enforced, and why the others are not.
    std::string describe() const;
};

/// Looks at this process's cgroup, and changes nothing.
delegation find_delegation();

/// Returns how much of a machine's or container's memory is kept from jobs, for the daemon.
std::uint64_t daemon_reserve_bytes(std::uint64_t total_bytes) noexcept;

/// Not thread-safe.
class cgroup_tree {
public:
    /// Moves this process into `daemon`, and kills what an earlier daemon has left. Returns null where that is not allowed or fails.
    /// Call it before any process is started.
    static std::unique_ptr<cgroup_tree> create();
    /// Throws std::system_error.
    explicit cgroup_tree(delegation granted);

    /// Limits without a controller are left out. Throws std::system_error.
    std::shared_ptr<control_group> add(std::string job, std::uint32_t peer, resource_limits limits);

private:
    const delegation m_granted;
    const std::string m_jobs = m_granted.folder + "/jobs";
    std::uint64_t m_starts = 0;
};

/// Kubernetes has the kernel kill a whole container that runs out of memory. A daemon in there must kill a job before that happens.
class memory_watch {
public:
    using clock = std::chrono::steady_clock;

    /// Returns null unless the cgroup in `folder` is killed as a whole.
    static std::unique_ptr<memory_watch> create(const std::string& folder);
    explicit memory_watch(std::string folder) : m_folder(std::move(folder)) {}

    /// Returns true if memory that the kernel cannot reclaim is close to the limit. Before `next_check` it returns false.
    bool is_nearly_full(clock::time_point now);
    /// The less memory is left, the sooner.
    clock::time_point next_check() const noexcept { return m_next_check; }

private:
    const std::string m_folder;
    clock::time_point m_next_check{};
};

}  // namespace peerd
