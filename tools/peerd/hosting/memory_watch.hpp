// Kubernetes has the kernel kill a whole container that runs out of memory. A daemon in there must kill a job before that happens.
#pragma once

#include <chrono>
#include <memory>
#include <string>
#include <utility>

namespace peerd {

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
