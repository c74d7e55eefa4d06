// What a daemon or a launcher tells observers about the processes that it runs for a job. It never contains a key or an argument.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

/// Of a process and its descendants.
struct process_usage {
    std::int64_t measured_ns = 0;  ///< on the steady clock of its host
    std::int64_t cpu_ns = 0;       ///< since it started
    std::uint64_t resident_bytes = 0;
    std::uint64_t object_bytes = 0;  ///< allocated for its object store
};

struct peer_report {
    std::uint32_t number = 0;
    std::string name;  ///< as a member of the job's mesh
    std::int32_t pid = 0;
    process_usage usage;
};

/// A process that crashed, failed or could not start.
struct peer_failure {
    std::int64_t at_ms = 0;  ///< since 1970
    std::uint32_t number = 0;
    std::string summary;
    std::string details;  ///< may quote output, so it is withheld with the log
};

struct log_line {
    std::int64_t at_ms = 0;
    std::uint32_t number = 0;
    bool is_error = false;
    std::string text;
};

struct job_report {
    std::string job;
    std::string source;  ///< distinguishes the reports of one job
    std::string program;
    std::string by;
    std::string host;  ///< empty: the daemon that answers
    std::int64_t since_ms = 0;
    std::int64_t ended_ms = 0;  ///< 0: it runs here
    bool can_inspect = false;   ///< inspect_job works on the daemon that answers
    std::vector<peer_report> peers;
    std::uint64_t failure_count = 0;
    std::vector<peer_failure> failures;  ///< the latest
    bool has_log = false;                ///< false: the caller may not read it
    std::vector<log_line> log;           ///< the latest lines
};

/// A daemon's answer.
struct daemon_report {
    process_usage daemon;  ///< without its children
    std::uint32_t cpus = 1;
    std::vector<job_report> jobs;
};

/// Removes everything that the job has printed.
void withhold_log(job_report& report);
/// Returns the milliseconds since 1970.
std::int64_t wall_clock_ms();

}  // namespace peerd
