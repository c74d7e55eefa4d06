// What the agent reads from /proc.
#pragma once

#include <covey/util/cgroup.hpp>

#include <dirent.h>

#include <map>
#include <vector>

namespace covey::detail::processes::agent {

/// Returns the entries of a folder whose names are numbers.
inline std::vector<int> numbered_entries(const std::string& folder) {
    std::vector<int> numbers;
    DIR* const listing = ::opendir(folder.c_str());
    if (listing == nullptr) return numbers;
    while (const dirent* const each = ::readdir(listing)) {
        if (each->d_name[0] >= '0' && each->d_name[0] <= '9') numbers.push_back(std::atoi(each->d_name));
    }
    ::closedir(listing);
    return numbers;
}

struct descendant {
    pid_t pid, group;
};

/// Returns none if /proc is missing or numbers the processes of another namespace.
inline std::vector<descendant> descendants() {
    if (std::atoi(util::read_kernel_file("/proc/self/stat").c_str()) != ::getpid()) return {};
    std::multimap<pid_t, descendant> by_parent;
    for (const pid_t pid : numbered_entries("/proc")) {
        std::string fields = util::read_kernel_file("/proc/" + std::to_string(pid) + "/stat");
        const std::size_t name_end = fields.rfind(')');
        if (name_end == std::string::npos || name_end + 4 > fields.size()) continue;
        char* at = fields.data() + name_end + 4;
        const auto parent = static_cast<pid_t>(std::strtol(at, &at, 10));
        by_parent.emplace(parent, descendant{pid, static_cast<pid_t>(std::strtol(at, &at, 10))});
    }
    std::vector<descendant> found{{::getpid(), 0}};
    for (std::size_t i = 0; i < found.size(); ++i) {
        const auto [first, last] = by_parent.equal_range(found[i].pid);
        for (auto child = first; child != last; ++child) found.push_back(child->second);
        by_parent.erase(first, last);
    }
    found.erase(found.begin());
    return found;
}

/// Returns the memory of all visible processes that no file backs. Without `divides_shared`, which is slower, a page counts once for
/// each process that shares it.
inline std::uint64_t used_memory_kib(bool divides_shared) {
    std::uint64_t total = 0;
    for (const pid_t pid : numbered_entries("/proc")) {
        const std::string threads = "/proc/" + std::to_string(pid) + "/task/";
        // The first thread shows nothing once it has exited.
        for (const pid_t thread : numbered_entries(threads)) {
            const std::string folder = threads + std::to_string(thread);
            const auto sum = [&folder](const char* file, const char* first, const char* second) {
                const std::string text = util::read_kernel_file(folder + file);
                return util::find_counter(text, first).value_or(0) + util::find_counter(text, second).value_or(0);
            };
            std::uint64_t used = divides_shared ? sum("/smaps_rollup", "Pss_Anon:", "Pss_Shmem:") : 0;
            if (used == 0) used = sum("/status", "RssAnon:", "RssShmem:");
            if (used == 0) used = util::read_counter(folder + "/status", "VmRSS:").value_or(0);  // all that gVisor shows
            total += used;
            if (used != 0) break;
        }
    }
    return total;
}

}  // namespace covey::detail::processes::agent
