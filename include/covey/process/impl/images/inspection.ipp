// What a launch needs to know of an unpacked image.
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/process/image.hpp>
#include <covey/util/cgroup.hpp>

#include <cstdlib>

#include <sys/utsname.h>
#include <unistd.h>

namespace covey::detail::launching {

namespace {

/// Returns an empty text unless it is a readable file.
std::string read_in(const std::string& root, const std::string& path, std::size_t max_bytes = 4 << 20) {
    const std::string file = root + images::resolve_in(root, path);
    return images::type_of(file) == S_IFREG && access(file.c_str(), R_OK) == 0 ? images::read_text(file, max_bytes) : "";
}

/// Returns 535 for ".../libcuda.so.535.104.05", and 0 for a name without a driver's version.
long driver_branch(const std::string& file) {
    const std::size_t at = file.rfind(".so.");
    return at == std::string::npos || file.find('.', at + 4) == std::string::npos ? 0 : std::strtol(file.c_str() + at + 4, nullptr, 10);
}

/// Forward-compatible drivers refuse these.
bool has_consumer_gpu() {
    const std::string gpus = "/proc/driver/nvidia/gpus/";
    if (images::type_of(gpus) != S_IFDIR) return false;
    const words names = images::names_in(gpus);
    return !names.empty() && util::read_kernel_file(gpus + names[0] + "/information").find("GeForce") != std::string::npos;
}

/// The loaders of EGL, Vulkan, OpenCL and OptiX find the driver through these files.
void add_driver_settings(mount_table& to, const std::string& library_folder) {
    const std::string prefix = images::parent_of(library_folder);
    for (const std::string path :
         {"/usr/share/glvnd/egl_vendor.d/10_nvidia.json", "/usr/share/egl/egl_external_platform.d/15_nvidia_gbm.json",
          "/etc/vulkan/icd.d/nvidia_icd.json", "/etc/vulkan/implicit_layer.d/nvidia_layers.json", "/etc/OpenCL/vendors/nvidia.icd",
          "/usr/share/nvidia/nvoptix.bin"}) {
        const std::string name = path.substr(std::string_view(path.starts_with("/etc") ? "/etc" : "/usr/share").size());
        for (const std::string& top : words{prefix + "/share", prefix + "/etc", prefix, "/etc", "/usr/share"}) {
            if (images::type_of_target(top + name) == S_IFREG) to.emplace(path, mount{mount_kind::read_only, top + name});
        }
    }
}

/// As NVIDIA's container toolkit does, this prefers the image's driver if it is of a newer branch than the host's.
void add_driver(image_facts& image) {
    for (const gpu_driver_file& each : gpu_driver_files()) {
        image.driver[driver_in_image + ("/" + each.name)].source = each.source;
        if (each.name != "lib/libcuda.so.1") continue;
        add_driver_settings(image.driver, images::parent_of(each.source));
        const std::string folder = "/usr/local/cuda/compat";
        for (const std::string& place : {folder + "/lib.real", folder + "/lib", folder}) {
            const std::string file = images::resolve_in(image.root, place + "/libcuda.so.1");
            const bool is_newer = driver_branch(each.source) != 0 && driver_branch(file) > driver_branch(each.source);
            if (is_newer && images::type_of(image.root + file) == S_IFREG && !has_consumer_gpu()) image.newer_driver = place;
        }
    }
}

}  // namespace

/// The loader's cache holds each path as a string, whatever its format.
std::string find_system_library(const std::string& root, const std::string& name) {
    words paths = images::split(read_in(root, "/etc/ld.so.cache", 64 << 20), {"\0", 1});
    std::erase_if(paths, [&name](const std::string& each) { return !each.starts_with('/') || !each.ends_with("/" + name); });
    utsname system{};
    uname(&system);
    const std::string multiarch = std::string(system.machine) + "-linux-gnu";
    for (const std::string& folder : words{"/usr/lib/" + multiarch, "/lib/" + multiarch, "/usr/lib64", "/lib64", "/usr/lib", "/lib"})
        paths.push_back((folder + '/').append(name));
    for (const std::string& each : paths) {
        if (read_in(root, each, 5) == "\177ELF\2") return each;  // 64 bits
    }
    return {};
}

std::shared_ptr<const image_facts> inspect_image(std::string root, bool has_base, words variables) {
    image_facts found{std::move(root), has_base, std::move(variables)};
    if (!has_base) return std::make_shared<const image_facts>(std::move(found));
    found.is_writable = can_add_layer(found.root);
    found.users = read_in(found.root, "/etc/passwd");
    found.groups = read_in(found.root, "/etc/group");
    for (const std::string& folder : images::split(value_in(found.variables, "PATH").value_or(""), ":")) {
        if (!folder.starts_with('/') || images::type_of(found.root + images::resolve_in(found.root, folder) + "/python") == 0) continue;
        found.python_path = images::resolve_in(found.root, folder + "/../pyvenv.cfg");
        found.python_settings = read_in(found.root, found.python_path);
        break;
    }
    add_driver(found);
    return std::make_shared<const image_facts>(std::move(found));
}

}  // namespace covey::detail::launching
