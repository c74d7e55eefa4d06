// Takes the state of folders that are in use at one moment, as a power cut would leave it.
#pragma once

#include <peerd/hosting/job_roots.hpp>
#include <peerd/volumes/folder_tracker.hpp>

namespace peerd {

struct moment_options {
    std::function<job_roots()> roots;  ///< of all that write the folders
    std::string scratch;               ///< as in look_options, as are the next two
    bool skips_unfinished = false;
    bool is_last = false;
    std::chrono::seconds max_pause{3};  ///< the peers of a job on other hosts must not take it for dead
};

/// Leaves that state in the trackers, unless they have no changes. It copies while the writers run, until a look finds nothing new. If
/// none does, it pauses them for one more, and sets `pause`, also if it then fails. Blocks. Throws std::runtime_error if there is no such
/// state to be had.
void take_moment(const std::vector<folder_tracker*>& all, const moment_options& how, std::chrono::microseconds& pause);

}  // namespace peerd
