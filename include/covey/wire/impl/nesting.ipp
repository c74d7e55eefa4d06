#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/wire/layout.hpp>
#include <covey/wire/nesting.hpp>

#include <atomic>
#include <cstdint>

#include <pthread.h>

namespace covey::wire::detail {

inline constinit std::atomic<unsigned> current_depth_max{bounds::depth_max};

/// The last quarter of a thread's stack. It is left for the innermost value, for throwing, and for destructors.
struct stack_reserve {
    std::uintptr_t lowest = 0;
    std::size_t bytes = 0;

    static stack_reserve of_this_thread() noexcept {
        pthread_attr_t attributes;
        if (::pthread_getattr_np(::pthread_self(), &attributes) != 0) return {};
        void* address = nullptr;
        std::size_t size = 0;
        ::pthread_attr_getstack(&attributes, &address, &size);
        ::pthread_attr_destroy(&attributes);
        return {reinterpret_cast<std::uintptr_t>(address), size / 4};
    }
    bool contains(const void* address) const noexcept { return reinterpret_cast<std::uintptr_t>(address) - lowest < bytes; }
};

COVEY_INLINE void set_depth_max(unsigned levels) noexcept { current_depth_max.store(levels, std::memory_order_relaxed); }

COVEY_INLINE void check_depth(unsigned depth, errc code) {
    static thread_local const stack_reserve reserve = stack_reserve::of_this_thread();
    const char* remedy = nullptr;
    // The frame address is on the real stack even if a sanitizer keeps the locals elsewhere.
    if (reserve.contains(__builtin_frame_address(0))) remedy = " do not fit this thread's stack; flatten the value, or raise `ulimit -s`";
    if (depth >= current_depth_max.load(std::memory_order_relaxed)) remedy = "; flatten the value, or raise depth_max (--covey-limit)";
    if (remedy != nullptr) throw error(code, covey::detail::concat({"values nested more than ", depth, " deep", remedy}));
}

}  // namespace covey::wire::detail
