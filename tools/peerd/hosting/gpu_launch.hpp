// What the processes of a job with GPUs get besides their devices.
#pragma once

#include <peerd/hosting/launch_options.hpp>

namespace peerd {

/// Returns a program for process_plan::namespace_holder. `scratch` must outlive it. Blocks. Throws std::runtime_error if that is null.
program describe_namespace_holder(const confinement_options& how, const scratch_folder& scratch);

/// Completes a plan with shared namespaces, the host's libraries, and warnings. One without GPUs stays as it is. Blocks.
void prepare_for_gpus(process_plan& plan, const launch_options& launch);

}  // namespace peerd
