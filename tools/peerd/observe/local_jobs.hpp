// Reads the listings of the jobs that this user has started on this machine.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/launch/job_report.hpp>

#include <optional>

namespace peerd {

struct local_job {
    int pid = 0;  ///< of its `peerd run`
    mesh_options mesh;
    std::string id;
    std::string launched_at;  ///< the --address of its `peerd run`
    std::string listing;      ///< its file
};

/// Returns the listed jobs by pid, and removes the files of launchers that were killed.
std::vector<local_job> find_local_jobs();
/// The same, but only the job of this `peerd run`, unless `pid` is 0. Throws std::runtime_error if that is none.
std::vector<local_job> select_local_jobs(int pid);
/// Returns nothing if the launcher does not answer within a second.
std::optional<job_report> ask_launcher(const local_job& job);

}  // namespace peerd
