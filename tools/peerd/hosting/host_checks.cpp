#include <peerd/hosting/host_checks.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/libraries.hpp>

#include <covey/sched/detail/mig_devices.hpp>
#include <covey/sched/machine.hpp>
#include <covey/util/cgroup.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <stdexcept>

namespace peerd {

namespace {

namespace images = covey::detail::images;

program describe_image_probe(const std::string& scratch) {
    program probe;
    probe.argv = {"/bin/sh", "-c", R"(: > "$TMPDIR/probe" && : > "$HOME/probe")"};
    std::map<std::string, std::string> files = find_libraries(probe.argv[0], {});
    files["shell"] = probe.argv[0];
    if (std::string loader = read_elf(probe.argv[0]).interpreter; !loader.empty()) files["loader"] = std::move(loader);
    for (const auto& [name, path] : files) probe.mounts[path].source = path;
    const std::string root = scratch + "/images/root";  // as in a cache
    images::make_directories(root + launching::folder_in_image);
    probe.image = launching::inspect_image(root, true, {});
    probe.folder = scratch + "/job";
    probe.temporary = probe.folder + "/tmp";
    probe.directory = "/";
    probe.wrap = wrap_in_view;
    return probe;
}

}  // namespace

bool has_nvidia_card() {
    const std::string bus = "/sys/bus/pci/devices/";
    const auto is_card = [&bus](const std::string& name) {
        return covey::util::read_kernel_file(bus + name + "/vendor").starts_with("0x10de") &&
               covey::util::read_kernel_file(bus + name + "/class").starts_with("0x03");
    };
    return images::type_of(bus) == S_IFDIR && std::ranges::any_of(images::names_in(bus), is_card);
}

host_check check_gpu_driver() {
    std::string module = covey::util::read_kernel_file("/sys/module/nvidia/version"), library;
    module.erase(module.find_last_not_of('\n') + 1);
    for (const covey::gpu_driver_file& each : covey::gpu_driver_files()) {
        if (each.name == "lib/libcuda.so.1") library = each.source;
    }
    const std::string install = "install NVIDIA's driver; in a container, ask for GPUs, as with docker run --gpus all";
    if (module.empty() && has_nvidia_card()) return {"an NVIDIA card, but its driver's kernel module is not loaded", install};
    if (module.empty()) return {"no NVIDIA driver"};
    if (library.empty()) return {"the kernel has driver " + module + ", but libcuda.so.1 is missing", install};
    // Without a driver's version in the name, as in libcuda.so.1.1, nothing is known. A forward-compatible driver differs on purpose.
    const std::string version = library.substr(library.rfind(".so.") + 4);
    if (version.find('.') == 3 && version != module && library.find("/compat/") == std::string::npos)
        return {"the kernel has driver " + module + ", which does not match " + library,
                "reboot after an upgrade, or reinstall the driver"};
    const std::vector<std::string> gpus = covey::machine_gpus();
    const auto parts = std::ranges::count_if(gpus, [](const std::string& each) { return each.starts_with("MIG-"); });
    const std::string found = "driver " + module + ", " + std::to_string(gpus.size()) + (gpus.size() == 1 ? " GPU" : " GPUs");
    if (parts != 0) return {found + ", counting " + std::to_string(parts) + " of MIG"};
    if (!gpus.empty() && gpus[0] == "0" && covey::detail::has_mig_devices())
        return {found + ", without this host's MIG devices", "put nvidia-smi in PATH, and unset CUDA_VISIBLE_DEVICES or give it UUIDs"};
    if (!gpus.empty()) return {found};
    return {"driver " + module + ", but this process sees no GPU",
            "check CUDA_VISIBLE_DEVICES and the access to /dev/nvidia*; under systemd, set PrivateDevices=no"};
}

host_check check_images() {
    const std::string impact = "until then, --image, --pip, --conda and sandboxes do not work here";
    if (const std::string obstacle = launching::bubblewrap_obstacle(); !obstacle.empty()) return {obstacle, impact};
    try {
        const scratch_folder scratch = launching::make_temporary_folder();
        if (!scratch) return {"not tried: no temporary folder can be written", "set TMPDIR"};
        const program probe = describe_image_probe(scratch->path());
        const launch how = launch_of(probe);
        covey::util::tool(how.argv, {.variables = launching::assignments_of(how.variables), .timeout = std::chrono::seconds(30)})
            .finish("a program does not start in an image");
        if (probe.image->is_writable) return {"a program has run in an image"};
        return {"a program has run in an image, whose / is read-only",
                "a writable one needs bubblewrap 0.11, and Linux 6.6, or 5.11 with the cache on a file system such as ext4"};
    } catch (const std::runtime_error& failure) {
        return {failure.what(), impact};
    }
}

}  // namespace peerd
