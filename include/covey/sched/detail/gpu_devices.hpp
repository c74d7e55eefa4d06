// Counts the NVIDIA GPUs that this process may open.
#pragma once

#include <dirent.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <string>
#include <string_view>

namespace covey::detail {

/// Returns the name in /dev of the GPU that a driver's information file describes; empty if the file does not say.
inline std::string gpu_device_name(const std::string& information_file) {
    constexpr std::string_view field = "Device Minor:";
    std::ifstream information(information_file);
    for (std::string line; std::getline(information, line);) {
        if (line.starts_with(field)) return "nvidia" + std::to_string(std::strtoul(line.c_str() + field.size(), nullptr, 10));
    }
    return {};
}

/// The driver lists every GPU of the host, whatever a container, a cgroup or file permissions allow. `root` precedes all paths.
/// `may_create_nodes`: CUDA can create the device files on first use, so their absence means nothing.
inline std::size_t count_accessible_gpus(const std::string& root, bool may_create_nodes) {
    const std::string listed = root + "/proc/driver/nvidia/gpus/", devices = root + "/dev/";
    const std::unique_ptr<DIR, int (*)(DIR*)> folder(opendir(listed.c_str()), closedir);
    if (folder == nullptr) return 0;
    // access() applies the device cgroup as open() does, but does not start the GPU.
    const auto allows = [&](const std::string& name, int mode) { return !name.empty() && ::access((devices + name).c_str(), mode) == 0; };
    const bool is_first_use = may_create_nodes && !allows("nvidiactl", F_OK);
    if (!is_first_use && !allows("nvidiactl", R_OK | W_OK)) return 0;
    std::size_t count = 0;
    while (const dirent* const each = readdir(folder.get())) {
        if (each->d_name[0] == '.') continue;
        if (is_first_use || allows(gpu_device_name(listed + each->d_name + "/information"), R_OK | W_OK)) ++count;
    }
    return count;
}

}  // namespace covey::detail
