// The findings of `peerd doctor` about GPU jobs. They come from the code that starts such jobs.
#pragma once

#include <peerd/launch/process.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

namespace peerd {

/// Sent in calls.
struct gpu_finding {
    std::string about;
    std::string found;
    std::string advice{};  ///< empty if all is well
};

/// Returns only the finding about the driver on a host without GPUs. Blocks.
std::vector<gpu_finding> check_gpu_host();
/// `image`: as for --image. It builds or pulls that. Blocks. Throws std::runtime_error.
std::vector<gpu_finding> check_gpu_image(const std::string& image);

/// A remote function for administrators: check_gpu_host with the daemon's variables, limits and devices.
covey::task<std::vector<gpu_finding>> tell_gpu_findings(covey::context& ctx);

}  // namespace peerd
