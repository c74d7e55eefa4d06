// CPU and memory use, from /proc.
#pragma once

#include <peerd/launch/job_report.hpp>

#include <covey/core/detail/descriptor.hpp>

#include <array>
#include <cstdlib>
#include <map>
#include <string>

#include <dirent.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace peerd {

/// Calls f(directory, name, number) for each entry whose name is a number. It allocates nothing, so it is safe after fork.
template <class F>
void for_each_numbered(const char* path, F f) {
    const covey::detail::descriptor directory(open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    alignas(dirent64) std::array<char, 4096> entries{};
    for (long size = 0; (size = syscall(SYS_getdents64, directory.get(), entries.data(), entries.size() - sizeof(dirent64))) > 0;) {
        for (const char* at = entries.data(); at < entries.data() + size;) {
            const auto* const each = reinterpret_cast<const dirent64*>(at);
            if (each->d_name[0] >= '0' && each->d_name[0] <= '9') f(directory.get(), each->d_name, std::atoi(each->d_name));
            at += each->d_reclen;
        }
    }
}

struct process_facts {
    std::string name;
    char state = 'X';
    pid_t parent = 0;
};

/// Reads the file "stat" of a process or thread. Returns an empty name for one that is gone.
process_facts facts_in(const std::string& folder);
inline process_facts facts_of(pid_t pid) { return facts_in("/proc/" + std::to_string(pid)); }

/// The processes of this host at one moment.
class process_table {
public:
    process_table();

    /// Returns the use of one process, or zeros if it is gone.
    process_usage of_process(int pid) const;
    /// Includes its descendants, such as a program in a sandbox.
    process_usage of_tree(int pid) const;

private:
    struct entry {
        std::int64_t cpu_ns = 0, reaped_cpu_ns = 0;
        std::uint64_t resident_bytes = 0;
    };

    std::int64_t m_measured_ns;
    std::map<int, entry> m_entries;
    std::multimap<int, int> m_children;
};

/// Returns the number of CPUs that this process may use.
unsigned usable_cpus();

}  // namespace peerd
