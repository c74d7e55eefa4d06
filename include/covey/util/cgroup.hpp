// Linux control groups of version 2. It needs no library, so peerd-run and the agent of covey::process can use it.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <array>
#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>
#include <string_view>

#include <fcntl.h>
#include <ftw.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

namespace covey::util {

/// Where the cgroup file system is mounted.
inline constexpr const char* cgroup_mount = "/sys/fs/cgroup";
/// The cgroup into which a program moves its own processes, to make room for the cgroups of its sandboxes beside it.
inline constexpr const char* cgroup_of_peers = "/peers";

/// Writes to an existing file of /sys or /proc, and returns false with errno set on failure. It is safe after fork.
inline bool write_kernel_file(const char* path, std::string_view value) noexcept {
    const covey::detail::descriptor file(::open(path, O_WRONLY | O_CLOEXEC));
    return file && ::write(file.get(), value.data(), value.size()) == static_cast<ssize_t>(value.size());
}

/// Returns the text of a file of /sys or /proc, or an empty text if it cannot be read.
inline std::string read_kernel_file(const std::string& path) {
    const covey::detail::descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    std::string text;
    std::array<char, 4096> piece{};
    for (ssize_t size = 0; file && (size = ::read(file.get(), piece.data(), piece.size())) > 0;)
        text.append(piece.data(), static_cast<std::size_t>(size));
    return text;
}

/// Returns the number in the line "KEY N" of a text.
inline std::optional<std::uint64_t> find_counter(const std::string& text, std::string_view key) {
    for (std::size_t at = text.find(key); at != std::string::npos; at = text.find(key, at + 1)) {
        const char* const rest = text.c_str() + at + key.size();
        if ((at == 0 || text[at - 1] == '\n') && (*rest == ' ' || *rest == '\t')) return std::strtoull(rest, nullptr, 10);
    }
    return std::nullopt;
}

/// Returns the number in the line "KEY N" of a file.
inline std::optional<std::uint64_t> read_counter(const std::string& path, const char* key) {
    return find_counter(read_kernel_file(path), key);
}

/// Returns the folder of a process's cgroup, or an empty text.
inline std::string cgroup_of(pid_t pid) {
    const std::string groups = "\n" + read_kernel_file("/proc/" + std::to_string(pid) + "/cgroup");
    const std::size_t line = groups.find("\n0::/");
    if (line == std::string::npos) return {};
    const std::string path = groups.substr(line + 4, groups.find('\n', line + 4) - line - 4);
    if (path.starts_with("/..")) return {};
    return path == "/" ? cgroup_mount : cgroup_mount + path;
}

/// Returns whether a cgroup was handed to this user to manage. Write access is not enough: root has it everywhere, and a user in all
/// units of their own systemd.
inline bool is_delegated_cgroup(const std::string& folder) {
    const auto is_own = [](const std::string& path) {
        struct stat status{};
        return ::stat(path.c_str(), &status) == 0 && status.st_uid == ::geteuid();
    };
    const bool is_machine_root = ::access((folder + "/cgroup.type").c_str(), F_OK) != 0;
    if (is_machine_root || ::access((folder + "/cgroup.subtree_control").c_str(), W_OK) != 0) return false;
    if (folder == cgroup_mount) return true;  // of a container
    for (const char* const name : {"user.delegate", "trusted.delegate"}) {
        if (char value = 0; ::getxattr(folder.c_str(), name, &value, 1) == 1 && value == '1') return true;
    }
    return ::geteuid() != 0 && is_own(folder) && !is_own(folder + "/..");
}

/// Creates a cgroup with limits, of which zero is none. Its parent must have enabled their controllers. The kernel kills all its
/// processes if they exceed the memory, because a program that lost only one might go on to a wrong result. Returns false with errno
/// set on failure.
inline bool create_cgroup(const std::string& folder, double cpus, std::uint32_t memory_mib) {
    constexpr double cpu_period_us = 100'000;  // of a new cgroup
    const auto set = [&folder](const char* file, std::uint64_t value) {
        return write_kernel_file((folder + "/" + file).c_str(), std::to_string(value));
    };
    const auto limit_memory = [&] {
        return set("memory.max", std::uint64_t{memory_mib} << 20) && set("memory.oom.group", 1) &&
               (set("memory.swap.max", 0) || errno == ENOENT);
    };
    const auto limit_cpus = [&] { return set("cpu.max", static_cast<std::uint64_t>(cpus * cpu_period_us)); };
    if (::mkdir(folder.c_str(), 0755) == 0 && (memory_mib == 0 || limit_memory()) && (cpus <= 0 || limit_cpus())) return true;
    const int error = errno;
    ::rmdir(folder.c_str());
    errno = error;
    return false;
}

/// Kills the processes in and below a cgroup. Linux before 5.14 cannot.
inline void kill_cgroup(const std::string& folder) { write_kernel_file((folder + "/cgroup.kill").c_str(), "1"); }

/// Removes the cgroups in and below `folder` that have no processes.
inline void remove_cgroup(const std::string& folder) {
    const auto remove_folder = [](const char* path, const struct stat*, int type, FTW*) {
        if (type == FTW_DP) ::rmdir(path);
        return 0;
    };
    constexpr int max_open_folders = 8;
    if (::rmdir(folder.c_str()) != 0) ::nftw(folder.c_str(), remove_folder, max_open_folders, FTW_DEPTH | FTW_PHYS);
}

}  // namespace covey::util
