// The cgroup (version 2) of one started program and its descendants.
#pragma once

#include <covey/process/detail/launch.hpp>
#include <covey/util/cgroup.hpp>

#include <cstdint>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>

#include <sys/types.h>

namespace peerd {

namespace launching = covey::detail::launching;

using covey::util::cgroup_mount;
using covey::util::cgroup_of;
using covey::util::kill_cgroup;
using covey::util::remove_cgroup;
using covey::util::write_kernel_file;
using launching::resource_limits;

/// A failure of this machine, such as a full disk, that is not the job's own.
struct host_fault : std::runtime_error {
    using runtime_error::runtime_error;
};

class control_group {
public:
    /// Creates the folder. Its parent must have enabled the controllers of the limits. Throws host_fault.
    control_group(std::string folder, resource_limits limits);
    control_group(const control_group&) = delete;
    control_group& operator=(const control_group&) = delete;
    ~control_group() { remove_cgroup(m_folder); }

    const std::string& folder() const noexcept { return m_folder; }
    /// Moves the calling process in. It is safe after fork.
    bool enter() const noexcept { return write_kernel_file(m_process_list.c_str(), "0"); }
    bool contains(pid_t pid) const { return (cgroup_of(pid) + "/").starts_with(m_folder + "/"); }
    void kill() const { kill_cgroup(m_folder); }
    /// Returns why the kernel has killed a process here for memory, or an empty text if it has not.
    std::string explain_oom_kill() const;

private:
    const std::string m_folder;
    const std::string m_process_list = m_folder + "/cgroup.procs";
    const resource_limits m_limits;
};

}  // namespace peerd
