// What the host offers for RDMA, found without starting libfabric.
#pragma once

#include <glob.h>
#include <linux/capability.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail {

inline bool any_path_matches(const char* pattern) noexcept {
    glob_t found{};
    const bool matches = ::glob(pattern, GLOB_NOSORT, nullptr, &found) == 0;
    ::globfree(&found);
    return matches;
}

inline std::vector<std::string> matching_paths(const char* pattern) {
    glob_t found{};
    std::vector<std::string> paths;
    if (::glob(pattern, 0, nullptr, &found) == 0) paths.assign(found.gl_pathv, found.gl_pathv + found.gl_pathc);
    ::globfree(&found);
    return paths;
}

/// Returns the start of a file in /proc or /sys; empty if it cannot be read.
inline std::string read_kernel_file(const std::string& path) {
    std::FILE* const file = std::fopen(path.c_str(), "re");
    if (file == nullptr) return {};
    std::string text(128, '\0');
    text.resize(std::fread(text.data(), 1, text.size(), file));
    static_cast<void>(std::fclose(file));
    return text;
}

inline bool has_rdma_card() noexcept { return any_path_matches("/sys/class/infiniband/*") || any_path_matches("/sys/class/cxi/*"); }

/// The efa and opx providers need libfabric's memory monitor for internal buffers.
inline bool needs_memory_monitor() noexcept {
    return any_path_matches("/sys/bus/pci/drivers/efa/*:*") || any_path_matches("/sys/bus/pci/drivers/hfi1/*:*");
}

/// Returns how many bytes this process may register with cards; nothing if there is no limit.
inline std::optional<std::uint64_t> locked_memory_limit() {
    rlimit limit{};
    if (::getrlimit(RLIMIT_MEMLOCK, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return std::nullopt;
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> capabilities{};
    const bool may_lock =
        ::syscall(SYS_capget, &header, capabilities.data()) == 0 && (capabilities[0].effective & (1U << CAP_IPC_LOCK)) != 0;
    // The capability counts only in the first user namespace, which maps every user.
    if (may_lock && read_kernel_file("/proc/self/uid_map").find("4294967295") != std::string::npos) return std::nullopt;
    return limit.rlim_cur;
}

/// Describes that limit, and how to raise it.
inline std::string describe_locked_memory() {
    const std::optional<std::uint64_t> limit = locked_memory_limit();
    return limit ? std::to_string(*limit >> 10) + " KiB; raise it with `ulimit -l unlimited` or LimitMEMLOCK=infinity" : "unlimited";
}

/// Raises the soft limit of locked memory to the hard one.
inline void raise_locked_memory_limit() noexcept {
    rlimit limit{};
    if (::getrlimit(RLIMIT_MEMLOCK, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    ::setrlimit(RLIMIT_MEMLOCK, &limit);
}

/// Returns what keeps this process from using a verbs card, with the remedy; empty if the host shows nothing. An empty name is any card.
inline std::string find_card_obstacle(const std::string& device) {
    const std::string folder = "/sys/class/infiniband/";
    const std::vector<std::string> cards = matching_paths("/sys/class/infiniband/*");
    if (cards.empty()) return {};
    const std::vector<std::string> files = matching_paths("/dev/infiniband/uverbs*");
    if (files.empty()) return "/dev/infiniband has no device: run `modprobe ib_uverbs`, or pass that folder to the container or service";
    bool may_open = false;
    for (const std::string& each : files) may_open |= ::access(each.c_str(), R_OK | W_OK) == 0;
    if (!may_open) return "this user may not open " + files.front() + ": grant read and write permission";
    if (!needs_memory_monitor() && ::access("/dev/infiniband/rdma_cm", R_OK | W_OK) != 0)
        return "/dev/infiniband/rdma_cm cannot be opened: run `modprobe rdma_ucm`, and grant read and write permission";
    std::string down;
    for (const std::string& each : matching_paths("/sys/class/infiniband/*/ports/*/state")) {
        const std::string name = each.substr(folder.size(), each.find('/', folder.size()) - folder.size());
        if (!device.empty() && name != device) continue;
        if (read_kernel_file(each).find("ACTIVE") != std::string::npos) return {};
        down = name;
    }
    return down.empty() ? down : "the link of " + down + " is down: check the cable, `ip link` and the subnet manager";
}

}  // namespace covey::detail
