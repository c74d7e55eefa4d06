// Takes the state of a running job's folders at one moment, as a power cut would leave it.
#pragma once

#include <peerd/hosting/job_roots.hpp>
#include <peerd/storage/folder_tracker.hpp>

namespace peerd {

/// Leaves that state in the trackers, unless they have no changes. It copies while the job runs, until a look finds nothing new. If none
/// does, it pauses the job for one more, and sets `pause`, also if it then fails. `scratch`: as in look_options. Blocks. Throws
/// std::runtime_error if there is no such state to be had.
void take_moment(const std::vector<folder_tracker*>& all, const std::function<job_roots()>& roots, const std::string& scratch,
                 std::chrono::microseconds& pause);

}  // namespace peerd
