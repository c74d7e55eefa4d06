// Faults of a machine that keep any job from starting there, and that are not the job's own.
#pragma once

#include <string>
#include <string_view>

namespace peerd {

/// Returns why nothing can be stored in the directory, or an empty text. `writes`: also tries it, which finds quotas and I/O errors.
/// Blocks.
std::string find_disk_fault(const std::string& directory, bool writes);

/// Returns true if a failure to start a job names a lack of space, memory, files or processes, or a broken disk. It looks at the text,
/// because many of these failures come from other processes.
bool names_host_fault(std::string_view failure);

}  // namespace peerd
