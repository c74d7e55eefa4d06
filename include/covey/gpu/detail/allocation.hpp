// Allocation of device memory while arenas are being freed in the background.
#pragma once

#include <covey/gpu/detail/cleanup_threads.hpp>

#include <cuda_runtime_api.h>

#include <concepts>

namespace covey::gpu::detail {

class region;

/// Calls `allocate`. If the device is full and an arena was being freed, waits for that and calls it once more.
template <std::invocable F>
cudaError_t allocate_after_frees(const F& allocate) {
    const bool was_freeing = cleanup_threads<region>::is_busy();
    const cudaError_t result = allocate();
    if (result != cudaErrorMemoryAllocation || !was_freeing) return result;
    static_cast<void>(cudaGetLastError());
    cleanup_threads<region>::wait();
    return allocate();
}

}  // namespace covey::gpu::detail
