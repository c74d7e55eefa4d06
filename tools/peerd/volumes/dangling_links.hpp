// Finds the symbolic links that lead nowhere once their files are taken out of their surroundings. No I/O.
#pragma once

#include <covey/durable/detail/manifest.hpp>

namespace peerd {

/// Returns a link below `folder`, by its path there, that leads to a folder elsewhere in the volume; or an empty text.
std::string find_link_to_other_folder(const covey::durable::detail::file_set& files, const std::string& folder);

/// The paths of a job, as it sees them.
struct job_places {
    std::string working_directory;
    std::vector<std::string> temporary;  ///< the beginnings of the paths that end with the job, beside its TMPDIR
    std::vector<std::string> mounts;     ///< absolute, or relative to the working directory
};
/// Returns true if a link at `path`, which is absolute or in the working directory, leads to a file that ends with the job.
bool leads_to_temporary_file(const job_places& places, const std::string& path, const std::string& target);

}  // namespace peerd
