// The small, short-lived allocations of a dataflow graph, taken from the free lists of coroutine frames.
#pragma once

#include <covey/task/frame_pool.hpp>

#include <concepts>
#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

namespace covey::detail {

#if !COVEY_SANITIZED || COVEY_TSAN
template <class T>
struct recycling_allocator {
    using value_type = T;

    recycling_allocator() = default;
    template <class Other>
    recycling_allocator(const recycling_allocator<Other>&) noexcept {}  // NOLINT(google-explicit-constructor): as an allocator must

    T* allocate(std::size_t count) {
        if constexpr (alignof(T) > __STDCPP_DEFAULT_NEW_ALIGNMENT__) return std::allocator<T>().allocate(count);
        return static_cast<T*>(allocate_frame(count * sizeof(T)));  // NOLINT(bugprone-sizeof-expression): T may be a pointer
    }
    void deallocate(T* block, std::size_t count) noexcept {
        if constexpr (alignof(T) > __STDCPP_DEFAULT_NEW_ALIGNMENT__) return std::allocator<T>().deallocate(block, count);
        free_frame(static_cast<void*>(block), count * sizeof(T));  // NOLINT(bugprone-sizeof-expression)
    }
    friend bool operator==(recycling_allocator, recycling_allocator) noexcept { return true; }
};
#else
template <class T>
using recycling_allocator = std::allocator<T>;  // as for frames, so that AddressSanitizer sees a use after the end
#endif

template <class T>
using recycled_vector = std::vector<T, recycling_allocator<T>>;

template <class T, class... Args>
    requires std::constructible_from<T, Args...>
std::shared_ptr<T> make_recycled(Args&&... arguments) {
    return std::allocate_shared<T>(recycling_allocator<T>(), std::forward<Args>(arguments)...);
}

}  // namespace covey::detail
