// The device on which a rank trains.
#pragma once

#include <c10/core/Device.h>

namespace covey::train {
class session;
}

namespace covey::libtorch {

/// Returns the first GPU that this rank holds through `team_options::gpus`, or the CPU if it holds none. Throws errc::no_gpu if libtorch
/// cannot use that GPU.
c10::Device device_of(const train::session& run);

namespace detail {
/// Returns 0 if libtorch was built without CUDA.
int usable_gpus();
/// Returns the rank's GPU, or else this thread's current one, or else the CPU.
c10::Device presumed_device(const train::session& run);
/// Makes a device this thread's current one, unless it is the CPU.
void select_device(c10::Device device);
}  // namespace detail

}  // namespace covey::libtorch
