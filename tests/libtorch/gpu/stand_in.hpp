// A stand-in for libtorch's CUDA back end, on the fake CUDA runtime. Linking it gives a libtorch without CUDA the devices `cuda:0` to `cuda:2`.
//
// An operation only enters its stream, and runs on libtorch's CPU kernel later: at a random time, and mostly not before somebody waits for
// it. As with CUDA, the host waits for copies to and from it and for results that are not tensors. As with libtorch's allocator, freed memory
// is used again at once, in the order of the stream.
#pragma once

#include <c10/core/Device.h>

#include <cstddef>
#include <cstdint>
#include <functional>

namespace c10 {
struct Allocator;  // NOLINT(readability-identifier-naming)
}

namespace stand_in {

constexpr int devices = 3;

/// Seeds the times at which work runs, and the order between the streams.
void set_schedule(std::uint64_t seed);

/// What the host has done with a device through libtorch.
struct counts {
    std::size_t waits = 0;
    std::size_t bytes_to_host = 0;
};
counts counts_of(c10::Device device);

/// For the kernels. These use the calling thread's current stream of the device. @{
void enqueue(c10::Device device, std::function<void()> work);
void synchronize(c10::Device device, std::size_t bytes_to_host = 0);
/// @}
c10::Allocator* allocator();

}  // namespace stand_in
