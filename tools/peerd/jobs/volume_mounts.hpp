// The values of --volume and --output in the settings of a job.
#pragma once

#include <peerd/jobs/job_record.hpp>
#include <peerd/volumes/volume_mount.hpp>

namespace peerd {

inline constexpr std::string_view retention_records = "volume-retention/";

/// Returns the volume that gets the files of --output.
inline std::string output_volume_of(const std::string& job) {
    return with_owner(owner_in(job), "output-" + without_owner(array_of_batch(job)));
}
/// Returns the volume that also gets those of an array, in a folder for each task.
inline std::string task_volume_of(const std::string& job) {
    return with_owner(owner_in(job), "tasks-" + without_owner(array_of_batch(job)));
}
/// Adds a path of --output. Throws std::runtime_error unless it is within the working directory.
void add_output_path(job_settings& settings, const std::string& text);

/// Returns "volumes/NAME". Throws covey::error for an invalid name.
std::string volume_folder(const std::string& name);
/// Throws std::runtime_error if the paths of two mounts overlap.
void check_mounts_apart(const volume_mount& one, const volume_mount& other);
/// Adds "NAME[/FOLDER]=PATH[:ro|:exclusive|:shared]". Throws std::runtime_error if that is invalid, or overlaps another mount.
void add_volume_mount(job_settings& settings, const std::string& text);
/// Throws likewise.
std::vector<volume_mount> volume_mounts(const job_settings& settings);
/// The same, without checks, as a start gets them.
std::vector<volume_mount> mounts_of(const job_spec& spec);

inline bool writes_volumes(const job_settings& settings) { return settings.volumes.size() > settings.read_only_volumes.size(); }
/// Returns true if all its processes must be on the daemon that has those.
inline bool attaches_volumes(const job_settings& settings) {
    return settings.volumes.size() > settings.read_only_volumes.size() + settings.shared_volumes.size();
}

}  // namespace peerd
