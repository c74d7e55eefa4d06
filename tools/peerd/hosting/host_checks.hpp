// What keeps programs from using this host's GPUs, or from starting in an image. Every function blocks.
#pragma once

#include <string>

namespace peerd {

struct host_check {
    std::string found;
    std::string advice{};  ///< empty if all is well
};

bool has_nvidia_card();
/// Compares NVIDIA's cards, kernel module and libcuda. A host with none of them is well.
host_check check_gpu_driver();
/// Starts the host's shell in an empty image, as a job would be started.
host_check check_images();

}  // namespace peerd
