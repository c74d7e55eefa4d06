// Finds the parts of the GPU driver that run in user space.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <cstdlib>
#include <filesystem>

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
    // Kubernetes, WSL and NixOS have their own places. The toolkit's stubs only serve the linker.
    const std::string of_loader = detail::launching::find_system_library("", "libcuda.so.1");
    const std::string usual =
        (of_loader.empty() ? "" : images::parent_of(of_loader)) + ":/usr/local/nvidia/lib64:/usr/lib/wsl/lib:/run/opengl-driver/lib";
    for (const std::string& folder : folders("LD_LIBRARY_PATH", usual)) {
        if (folder.find("/stubs") != std::string::npos || images::type_of_target(folder + "/libcuda.so.1") != S_IFREG) continue;
        if (access(folder.c_str(), R_OK) != 0) continue;
        for (const std::string& name : images::names_in(folder)) {
            for (const char* const prefix :
                 {"libcuda.so", "libcudadebugger.so", "libnvidia-", "libnvcuvid.so", "libnvoptix.so", "libdxcore.so", "libEGL_nvidia.so",
                  "libGLX_nvidia.so", "libGLESv1_CM_nvidia.so", "libGLESv2_nvidia.so", "libvdpau_nvidia.so"}) {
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

}  // namespace covey
