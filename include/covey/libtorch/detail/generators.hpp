// Keeps the random generators of the ranks apart.
#pragma once

#include <c10/core/Device.h>

#include <cstddef>

namespace covey::libtorch::detail {

/// If the program has seeded the device's default generator since the library last did, gives it a seed that follows from that one and
/// from the rank. Rank 0 keeps its seed, and so draws what one process would. Thread-safe.
void separate_seed(c10::Device device, std::size_t rank);

}  // namespace covey::libtorch::detail
