#include <peerd/jobs/volume_mounts.hpp>

#include <peerd/common/failure.hpp>

#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/manifest.hpp>
#include <covey/storage/detail/keys.hpp>

#include <filesystem>

namespace peerd {

namespace {

constexpr std::size_t max_mounts = 32;

void check_mount(const volume_mount& mount, const std::vector<volume_mount>& others) {
    volume_folder(mount.name);
    if (!mount.folder.empty() && !covey::durable::detail::is_contained(mount.folder))
        throw_failure(failure_code::bad_argument, "a folder of a volume has no \"..\"", "write NAME/FOLDER=PATH");
    const std::string folder = mount.path + "/";
    if (!covey::durable::detail::is_contained(std::string_view(mount.path).substr(mount.path.starts_with('/') ? 1 : 0)))
        throw_failure(failure_code::bad_argument, "a volume needs a folder of its own, such as data or /data, without \"..\"");
    if (mount.path.find(':') != std::string::npos)
        throw_failure(failure_code::bad_argument,
                      "the path of a volume has no colon, and only one of the options :ro, :exclusive and :shared");
    for (const char* const reserved : {"/proc/", "/sys/", "/dev/", "/covey/"}) {
        if (folder.starts_with(reserved)) throw_failure(failure_code::bad_argument, std::string("a volume cannot be in ") + reserved);
    }
    if (others.size() >= max_mounts) throw_failure(failure_code::bad_argument, "a job has at most 32 volumes");
    for (const volume_mount& other : others) {
        if (other.name == mount.name && !other.is_read_only() && !mount.is_read_only())
            throw_failure(failure_code::bad_argument, "the volume " + mount.name + " is given twice", "add :ro to the path of one");
        check_mounts_apart(other, mount);
    }
}

std::vector<volume_mount> stored_mounts(const job_settings& settings) {
    std::vector<volume_mount> all;
    for (const auto& [path, name] : settings.volumes) {
        volume_mount& mount = all.emplace_back(volume_mount{name, path});
        if (settings.shared_volumes.contains(path)) mount.mode = mount_mode::shared;
        if (settings.exclusive_volumes.contains(path)) mount.mode = mount_mode::exclusive;
        if (settings.read_only_volumes.contains(path)) mount.mode = mount_mode::read_only;
        if (const auto found = settings.volume_versions.find(path); found != settings.volume_versions.end()) mount.version = found->second;
        if (const auto found = settings.volume_folders.find(path); found != settings.volume_folders.end()) mount.folder = found->second;
    }
    return all;
}

}  // namespace

void check_mounts_apart(const volume_mount& one, const volume_mount& other) {
    if ((one.path + "/").starts_with(other.path + "/") || other.path.starts_with(one.path + "/"))
        throw_failure(failure_code::bad_argument, "the volumes at " + one.path + " and " + other.path + " overlap");
}

std::string volume_folder(const std::string& name) {
    std::string folder = covey::durable::detail::folder_of("volumes", name);
    covey::storage::detail::check_key(name, "name");
    return folder;
}

void add_volume_mount(job_settings& settings, const std::string& text) {
    const std::size_t sign = text.rfind('=');
    if (sign == text.npos) throw_failure(failure_code::bad_argument, "write NAME=PATH, such as models=models");
    const mount_mode mode = text.ends_with(":ro")          ? mount_mode::read_only
                            : text.ends_with(":exclusive") ? mount_mode::exclusive
                            : text.ends_with(":shared")    ? mount_mode::shared
                                                           : mount_mode::attached;
    const std::string path = text.substr(0, mode != mount_mode::attached ? text.rfind(':') : text.npos).substr(sign + 1);
    const std::size_t slash = std::min(text.find('/'), sign);
    volume_mount mount{text.substr(0, slash), std::filesystem::path(path).lexically_normal(), mode};
    if (mount.path.ends_with('/')) mount.path.pop_back();
    mount.folder = std::filesystem::path(text.substr(slash, sign - slash)).relative_path().lexically_normal();
    if (mount.folder.ends_with('/')) mount.folder.pop_back();
    if (mount.folder == ".") mount.folder.clear();
    check_mount(mount, volume_mounts(settings));
    if (!mount.folder.empty()) settings.volume_folders[mount.path] = mount.folder;
    settings.volumes[mount.path] = mount.name;
    if (mode == mount_mode::read_only) settings.read_only_volumes[mount.path] = 1;
    if (mode == mount_mode::exclusive) settings.exclusive_volumes[mount.path] = 1;
    if (mode == mount_mode::shared) settings.shared_volumes[mount.path] = 1;
}

void add_output_path(job_settings& settings, const std::string& text) {
    std::string path = std::filesystem::path(text).lexically_normal();
    if (path.ends_with('/')) path.pop_back();
    if (path != "." && !covey::durable::detail::is_contained(path))
        throw_failure(failure_code::bad_argument, "write a path within the job's working directory", "for another, use --volume");
    settings.outputs[path] = 1;
}

std::vector<volume_mount> volume_mounts(const job_settings& settings) {
    std::vector<volume_mount> all;
    for (volume_mount& each : stored_mounts(settings)) {
        check_mount(each, all);
        all.push_back(std::move(each));
    }
    return all;
}

/// Releases up to 0.6 stored writable mounts with a version. An app's commits went on top of the latest one, with which it goes on. A job
/// has named its version, and keeps it.
std::vector<volume_mount> mounts_of(const job_spec& spec) {
    std::vector<volume_mount> all = stored_mounts(spec.settings);
    for (volume_mount& each : all) {
        if (!each.is_read_only() && is_replica_id(spec.id)) each.version.reset();
        if (each.version) each.mode = mount_mode::read_only;
    }
    return all;
}

}  // namespace peerd
