// How a job names its volumes in job_spec::extras.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace peerd {

/// The seconds between commits while the job runs; 0: only at its end.
inline constexpr const char* commit_every_extra = "commit_every";

struct volume_mount {
    std::string name;
    std::string path;  ///< normalized; absolute, or below the working directory
};

/// Returns "volumes/NAME". Throws covey::error for an invalid name.
std::string volume_folder(const std::string& name);
/// Adds "NAME=PATH". Throws std::runtime_error if that is invalid, or overlaps another mount.
void add_volume_mount(std::map<std::string, std::string>& extras, const std::string& text);
/// Throws likewise.
std::vector<volume_mount> volume_mounts(const std::map<std::string, std::string>& extras);

}  // namespace peerd
