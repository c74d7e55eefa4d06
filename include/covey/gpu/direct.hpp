// GPUDirect: network cards that read the memory of GPUs by themselves.
#pragma once

#include <covey/core/device_memory.hpp>
#include <covey/gpu/buffer.hpp>
#include <covey/object/carrier.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <memory>
#include <string>

namespace covey::gpu {

/// `std::string why = co_await gpu::why_not_direct();`. A null carrier stands for the peer's default transport.
///
/// Empty: cards read objects in arenas of this process, and write fetched objects to its GPUs. Otherwise why both go by way of the host. The first
/// await for a carrier tries it with 64 KiB, the others give what came of that.
task<std::string> why_not_direct(std::shared_ptr<carrier> by = carrier::of_process());

namespace detail {
/// Of an arena. Throws errc::gpu_failed where the driver does not do that.
device_memory show_to_cards(view<std::byte> memory);
}  // namespace detail

}  // namespace covey::gpu

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/direct.ipp>
#endif
