// Source of the options and file names: NVIDIA/nvidia-modprobe, option-table.h and modprobe-utils.
#include <peerd/hosting/gpu_device_files.hpp>

#include <peerd/hosting/nccl_network.hpp>

#include <covey/sched/detail/gpu_devices.hpp>
#include <covey/sched/machine.hpp>
#include <covey/util/cgroup.hpp>
#include <covey/util/tool.hpp>

#include <cstdio>

namespace peerd {

namespace {

namespace images = covey::detail::images;

constexpr const char* driver_gpus_folder = "/proc/driver/nvidia/gpus/";

struct gpu_device_file {
    std::string path;
    std::vector<std::string> command;  ///< which creates it
};

/// A MIG device needs the files of its GPU instance and of its compute instance.
void add_mig_device_files(std::vector<gpu_device_file>& files, const std::string& folder) {
    constexpr std::string_view field = "DeviceFileMinor:";
    for (const std::string& name : names_if_folder(folder)) {
        const std::string path = (folder + '/').append(name);
        add_mig_device_files(files, path);
        const std::string text = name == "access" ? covey::util::read_kernel_file(path) : "";
        if (!text.starts_with(field)) continue;
        const std::string number = std::to_string(std::strtoul(text.c_str() + field.size(), nullptr, 10));
        files.push_back({"/dev/nvidia-caps/nvidia-cap" + number, {"nvidia-modprobe", "-f", path}});
    }
}

std::vector<gpu_device_file> common_device_files() {
    return {{"/dev/nvidiactl", {"nvidia-modprobe", "-c", "255"}}, {"/dev/nvidia-uvm", {"nvidia-modprobe", "-u", "-c", "0"}}};
}

void create_missing_files(const std::vector<gpu_device_file>& files) {
    for (const gpu_device_file& each : files) {
        if (images::type_of(each.path) == 0) covey::util::tool(each.command, {.timeout = std::chrono::seconds(60)}).finish(each.path);
    }
}

}  // namespace

void create_gpu_device_files() try {
    if (names_if_folder(driver_gpus_folder).empty() && !has_nvidia_card()) return;
    const bool is_first_use = images::type_of("/dev/nvidiactl") == 0;  // otherwise a container may have only some GPUs on purpose
    create_missing_files(common_device_files());
    std::vector<gpu_device_file> files;
    for (const std::string& each : names_if_folder(driver_gpus_folder)) {
        const std::string name = covey::detail::gpu_device_name(driver_gpus_folder + each + "/information");
        if (name.empty() || (!is_first_use && images::type_of("/dev/" + name) == 0)) continue;
        const std::string number = name.substr(std::string_view("nvidia").size());
        files.push_back({"/dev/" + name, {"nvidia-modprobe", "-c", number}});
        add_mig_device_files(files, "/proc/driver/nvidia/capabilities/gpu" + number + "/mig");
    }
    create_missing_files(files);
} catch (const std::runtime_error&) {
    // The checks name what is still missing.
}

host_check check_gpu_device_files() {
    if (names_if_folder(driver_gpus_folder).empty()) return {};
    for (const gpu_device_file& each : common_device_files()) {
        if (images::type_of(each.path) != 0) continue;
        return {each.path + " is missing, so CUDA fails in images and in the jobs of users",
                "run `nvidia-smi -L && nvidia-modprobe -u -c 0` as root after each boot; under systemd, also set PrivateDevices=no"};
    }
    return {"/dev/nvidiactl and /dev/nvidia-uvm exist"};
}

void prepare_local_gpu_device_files() {
    if (covey::machine_gpus().empty()) return;
    create_gpu_device_files();
    if (const host_check files = check_gpu_device_files(); !files.advice.empty())
        std::fprintf(stderr, "peerd: warning: %s; %s\n", files.found.c_str(), files.advice.c_str());
}

}  // namespace peerd
