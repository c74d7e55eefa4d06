#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/gpu/arena.hpp>
#include <covey/gpu/detail/allocation.hpp>

#include <algorithm>

namespace covey::gpu::detail {

COVEY_INLINE region::region(device on, std::size_t bytes) : m_device(on), m_size((bytes + grain - 1) / grain * grain) {
    const device_guard guard(on);
    const capture_guard captures;
    void* all = nullptr;
    constexpr std::size_t page = 65536;  // of hosts, at most: network cards are given whole ones
    check(allocate_after_frees([&] { return cudaMalloc(&all, (m_size + page - 1) / page * page); }),
          [&] { return covey::detail::concat({"an arena of ", m_size, " bytes on device ", on.index}); });
    m_data = static_cast<std::byte*>(all);
    cleanup_threads<region>::wait_at_exit();
}

/// cudaFree may wait for the whole device, and the last owner can be the reactor or control work.
COVEY_INLINE region::~region() {
    cleanup_threads<region>::start([on = m_device, memory = m_data] {
        static_cast<void>(cudaSetDevice(on.index));
        const capture_guard captures;
        static_cast<void>(cudaFree(memory));
    });
}

COVEY_INLINE std::size_t region::largest_free() const {
    const std::lock_guard lock(m_mutex);
    std::size_t largest = 0, first = 0;
    for (const auto& [offset, bytes] : m_taken) {
        largest = std::max(largest, offset - first);
        first = offset + bytes;
    }
    return std::max(largest, m_size - first);
}

COVEY_INLINE std::shared_ptr<std::byte> region::take(std::size_t bytes) {
    if (bytes == 0) return nullptr;
    const std::size_t needed = (bytes + grain - 1) / grain * grain;
    std::size_t first = 0;
    {
        const std::lock_guard lock(m_mutex);
        for (const auto& [offset, taken] : m_taken) {
            if (offset - first >= needed) break;
            first = offset + taken;
        }
        if (m_size - first >= needed) {
            m_taken.emplace(first, needed);
            return {m_data + first, [self = shared_from_this(), first](std::byte*) { self->give_back(first); }};
        }
    }
    throw error(errc::overloaded, covey::detail::concat({"an arena of ", m_size, " bytes has no ", needed, " contiguous bytes free, only ",
                                                         largest_free(), "; release buffers or create a larger arena"}));
}

COVEY_INLINE void region::give_back(std::size_t first) noexcept {
    const std::lock_guard lock(m_mutex);
    m_taken.erase(first);
}

}  // namespace covey::gpu::detail
