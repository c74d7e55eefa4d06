// Compares the random generators of the ranks.
#pragma once

#include <covey/task/task.hpp>

#include <c10/core/Device.h>

#include <cstdint>

namespace covey::train {
class session;
}

namespace covey::libtorch::detail {

/// Returns the seed of the default generator.
std::uint64_t seed_of(c10::Device device);
/// Returns whether the default generators of two ranks have the same seed, and then prints a warning on rank 0. Collective.
task<bool> warn_of_equal_seeds(train::session* run, c10::Device device);

}  // namespace covey::libtorch::detail
