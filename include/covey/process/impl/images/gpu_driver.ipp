// Finds the parts of the GPU driver that run in user space.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <cstdlib>
#include <filesystem>

#include <sys/utsname.h>
#include <unistd.h>

namespace covey {

std::vector<gpu_driver_file> gpu_driver_files() {
    namespace images = detail::images;
    const auto folders = [](const char* variable, const std::string& usual) {
        const char* const chosen = std::getenv(variable);
        return images::split((chosen != nullptr ? chosen : "") + (":" + usual), ":");
    };
    std::vector<gpu_driver_file> found;
    const auto add = [&found](const std::string& folder, const std::string& name, const char* kind) {
        std::error_code missing;
        const std::string source = std::filesystem::canonical(folder + "/" + name, missing);
        if (images::type_of(source) == S_IFREG) found.push_back({source, kind + name});
        return images::type_of(source) == S_IFREG;
    };
    utsname system{};
    uname(&system);
    // Kubernetes, WSL and NixOS have their own places. The toolkit's stubs only serve the linker.
    const std::string usual = "/usr/local/nvidia/lib64:/usr/lib/wsl/lib:/run/opengl-driver/lib:/usr/lib/" + std::string(system.machine) +
                              "-linux-gnu:/usr/lib64:/usr/lib";
    for (const std::string& folder : folders("LD_LIBRARY_PATH", usual)) {
        if (folder.find("/stubs") != std::string::npos || images::type_of_target(folder + "/libcuda.so.1") != S_IFREG) continue;
        if (access(folder.c_str(), R_OK) != 0) continue;
        for (const std::string& name : images::names_in(folder)) {
            for (const char* const prefix :
                 {"libcuda.so", "libcudadebugger.so", "libnvidia-", "libnvcuvid.so", "libnvoptix.so", "libdxcore.so"}) {
                if (name.starts_with(prefix) && !name.starts_with("libnvidia-container")) add(folder, name, "lib/");
            }
        }
        break;
    }
    if (found.empty()) return found;
    for (const std::string& folder : folders("PATH", "/usr/local/nvidia/bin:/usr/lib/wsl/lib:/usr/bin")) {
        if (add(folder, "nvidia-smi", "bin/")) break;
    }
    return found;
}

std::shared_ptr<const detail::launching::image_facts> detail::launching::inspect_image(std::string root, bool has_base, words variables) {
    image_facts found{std::move(root), has_base, std::move(variables)};
    for (const gpu_driver_file& each : gpu_driver_files()) found.driver["/" + each.name].source = each.source;
    return std::make_shared<const image_facts>(std::move(found));
}

}  // namespace covey
