// NVIDIA's modules and device files come into being at first use, through the setuid program nvidia-modprobe. Jobs of users and jobs in
// images cannot run that (NVIDIA/enroot issue 106), so the daemon does. Every function blocks.
#pragma once

#include <peerd/hosting/host_checks.hpp>

namespace peerd {

/// Loads the modules and creates the files that are missing, as far as this process can.
void create_gpu_device_files();
/// Its `found` is empty on a host without the driver.
host_check check_gpu_device_files();
/// For a command that starts processes in an image itself: creates the files, or warns on standard error.
void prepare_local_gpu_device_files();

}  // namespace peerd
