// The values of --volume.
#pragma once

#include <peerd/jobs/job_settings.hpp>

namespace peerd {

struct volume_mount {
    std::string name;
    std::string path;  ///< normalized; absolute, or below the working directory
};

/// Returns "volumes/NAME". Throws covey::error for an invalid name.
std::string volume_folder(const std::string& name);
/// Adds "NAME=PATH". Throws std::runtime_error if that is invalid, or overlaps another mount.
void add_volume_mount(job_settings& settings, const std::string& text);
/// Throws likewise.
std::vector<volume_mount> volume_mounts(const job_settings& settings);

}  // namespace peerd
