#pragma once

#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/content.hpp>

#include <algorithm>
#include <atomic>
#include <new>

namespace covey::detail {

COVEY_INLINE std::optional<object_memory> object_memory::take_from_heap(std::size_t bytes) {
    constexpr std::size_t bookkeeping_bytes = 512;
    constexpr std::size_t min_share = std::size_t{4} << 20;
    constexpr std::align_val_t line{64};
    static constinit std::atomic<std::size_t> used{0};

    if (bytes >= small_object_max) return std::nullopt;
    const std::size_t counted = bytes > bookkeeping_bytes ? bytes : 0;
    const std::size_t total = used.load(std::memory_order_relaxed) + counted;
    if (counted != 0 && total > min_share && total > object_budget::memory_max() / 16) return std::nullopt;
    auto* const data = static_cast<std::byte*>(::operator new(std::max<std::size_t>(bytes, 1), line));
    used.fetch_add(counted, std::memory_order_relaxed);
    std::shared_ptr<const void> keeper(data, [counted](std::byte* all) {
        used.fetch_sub(counted, std::memory_order_relaxed);
        ::operator delete(all, line);
    });
    return object_memory{data, bytes, std::move(keeper), nullptr};
}

}  // namespace covey::detail
