#include <peerd/storage/volume_mounts.hpp>

#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/manifest.hpp>
#include <covey/storage/detail/keys.hpp>

#include <filesystem>
#include <stdexcept>

namespace peerd {

namespace {

constexpr std::size_t max_mounts = 32;

void check_mount(const volume_mount& mount, const std::vector<volume_mount>& others) {
    volume_folder(mount.name);
    const std::string folder = mount.path + "/";
    if (!covey::durable::detail::is_contained(std::string_view(mount.path).substr(mount.path.starts_with('/') ? 1 : 0)))
        throw std::runtime_error("a volume needs a folder of its own, such as data or /data, without \"..\"");
    if (mount.path.find(':') != std::string::npos) throw std::runtime_error("the path of a volume has no colon, and takes no options");
    for (const char* const reserved : {"/proc/", "/sys/", "/dev/", "/covey/"}) {
        if (folder.starts_with(reserved)) throw std::runtime_error(std::string("a volume cannot be in ") + reserved);
    }
    if (others.size() >= max_mounts) throw std::runtime_error("a job has at most 32 volumes");
    for (const volume_mount& other : others) {
        if (other.name == mount.name) throw std::runtime_error("the volume " + mount.name + " is given twice");
        if (folder.starts_with(other.path + "/") || other.path.starts_with(folder))
            throw std::runtime_error("the volumes at " + other.path + " and " + mount.path + " overlap");
    }
}

}  // namespace

std::string volume_folder(const std::string& name) {
    std::string folder = covey::durable::detail::folder_of("volumes", name);
    covey::storage::detail::check_key(name, "name");
    return folder;
}

void add_volume_mount(job_settings& settings, const std::string& text) {
    const std::size_t sign = text.rfind('=');
    if (sign == text.npos) throw std::runtime_error("write NAME=PATH, such as models=models");
    volume_mount mount{text.substr(0, sign), std::filesystem::path(text.substr(sign + 1)).lexically_normal()};
    if (mount.path.ends_with('/')) mount.path.pop_back();
    check_mount(mount, volume_mounts(settings));
    settings.volumes[mount.path] = mount.name;
}

std::vector<volume_mount> volume_mounts(const job_settings& settings) {
    std::vector<volume_mount> all;
    for (const auto& [path, name] : settings.volumes) {
        const volume_mount mount{name, path};
        check_mount(mount, all);
        all.push_back(mount);
    }
    return all;
}

}  // namespace peerd
