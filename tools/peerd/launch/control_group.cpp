#include <peerd/launch/control_group.hpp>

#include <peerd/launch/oom_kills.hpp>

#include <covey/core/detail/descriptor.hpp>

#include <cerrno>
#include <fstream>
#include <system_error>
#include <utility>

#include <fcntl.h>
#include <ftw.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

bool write_kernel_file(const char* path, std::string_view value) noexcept {
    const covey::detail::descriptor file(open(path, O_WRONLY | O_CLOEXEC));
    return file && write(file.get(), value.data(), value.size()) == static_cast<ssize_t>(value.size());
}

std::string cgroup_of(pid_t pid) {
    std::ifstream groups("/proc/" + std::to_string(pid) + "/cgroup");
    for (std::string line; std::getline(groups, line);) {
        if (line == "0::/") return cgroup_mount;
        if (line.starts_with("0::/") && !line.starts_with("0::/..")) return cgroup_mount + line.substr(3);
    }
    return {};
}

void kill_cgroup(const std::string& folder) { write_kernel_file((folder + "/cgroup.kill").c_str(), "1"); }

void remove_cgroup(const std::string& folder) {
    const auto remove_folder = [](const char* path, const struct stat*, int type, FTW*) {
        if (type == FTW_DP) rmdir(path);
        return 0;
    };
    constexpr int max_open_folders = 8;
    if (rmdir(folder.c_str()) != 0) nftw(folder.c_str(), remove_folder, max_open_folders, FTW_DEPTH | FTW_PHYS);
}

control_group::control_group(std::string folder, resource_limits limits) : m_folder(std::move(folder)), m_limits(limits) {
    constexpr std::uint64_t cpu_period_us = 100'000;  // of a new cgroup
    const auto set = [this](const char* file, std::uint64_t value) {
        return write_kernel_file((m_folder + "/" + file).c_str(), std::to_string(value));
    };
    // A program that lost only one of its processes might go on to a wrong result.
    const auto limit_memory = [&] {
        return set("memory.max", std::uint64_t{limits.memory_mib} << 20) && set("memory.oom.group", 1) &&
               (set("memory.swap.max", 0) || errno == ENOENT);
    };
    const auto limit_cpus = [&] { return set("cpu.max", limits.cpus * cpu_period_us); };
    if (mkdir(m_folder.c_str(), 0755) == 0 && (limits.memory_mib == 0 || limit_memory()) && (limits.cpus == 0 || limit_cpus())) return;
    const int error = errno;
    rmdir(m_folder.c_str());
    throw std::system_error(error, std::generic_category(), failure_prefix + m_folder);
}

std::string control_group::explain_oom_kill() const {
    const std::string events = m_folder + "/memory.events";
    if (read_oom_kills(events).value_or(0) == 0) return {};
    if (m_limits.memory_mib == 0 || read_counter(events, "oom").value_or(0) == 0) return "its daemon had none left for jobs";
    return "it exceeded --memory-mib " + std::to_string(m_limits.memory_mib);
}

}  // namespace peerd
