// Compares the random generators of the ranks.
#pragma once

#include <covey/task/task.hpp>

#include <c10/core/Device.h>

namespace covey::train {
class session;
}

namespace covey::libtorch::detail {

/// Returns whether the default generators of two ranks have the same seed, and then prints a warning on rank 0. Collective.
task<bool> warn_of_equal_seeds(train::session* run, c10::Device device);

}  // namespace covey::libtorch::detail
