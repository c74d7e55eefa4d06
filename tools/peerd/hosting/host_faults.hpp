// Faults of a machine that keep any job from starting there, and that are not the job's own.
#pragma once

#include <exception>
#include <string>

namespace peerd {

/// Returns why nothing can be stored in the directory, or an empty text. `writes`: also tries it, which finds quotas and I/O errors.
/// Blocks.
std::string find_disk_fault(const std::string& directory, bool writes);

/// Returns true for a lack of space, memory, files or processes, or a broken disk. @{
bool is_host_fault(int error) noexcept;
bool is_host_fault(const std::exception& failure) noexcept;
/// @}

}  // namespace peerd
