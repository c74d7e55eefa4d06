// CPU and memory use, from /proc.
#pragma once

#include <peerd/launch/job_report.hpp>

#include <map>

namespace peerd {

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
