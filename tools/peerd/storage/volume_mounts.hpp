// The values of --volume.
#pragma once

#include <peerd/jobs/job_record.hpp>

namespace peerd {

struct volume_mount {
    std::string name;
    std::string path;  ///< normalized; absolute, in the home "~", or below the working directory
    bool is_read_only = false;
    setting version{};                   ///< nothing: the latest
    std::uint64_t own_writes_since = 0;  ///< with a version: it also has what its app or job has committed after this one
    std::string folder{};                ///< the one of the volume that is mounted; empty: all
    bool is_named = false;               ///< a person has chosen the version of an app
    bool is_exclusive = false;           ///< its job has the volume's lock while it runs

    bool is_in_home() const { return (path + "/").starts_with("~/"); }
};

/// Returns whose writes a kept version shows: those of a replica's app, or else those of the job.
std::string owner_of_volumes(const job_spec& spec);
inline std::string owner_for_app(std::string_view app) { return "app " + std::string(app); }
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
/// Adds "NAME[/FOLDER]=PATH[:ro|:exclusive]". Throws std::runtime_error if that is invalid, or overlaps another mount.
void add_volume_mount(job_settings& settings, const std::string& text);
/// Throws likewise.
std::vector<volume_mount> volume_mounts(const job_settings& settings);

}  // namespace peerd
