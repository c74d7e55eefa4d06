#pragma once

#include <covey/core/hash.hpp>
#include <covey/wire/detail/warnings.hpp>

#include <array>
#include <atomic>
#include <cstdint>
#include <cstdio>

namespace covey::wire::detail {

COVEY_INLINE void warn_once(std::string_view text) noexcept {
    constexpr std::size_t max_warnings = 256;
    static constinit std::array<std::atomic<std::uint64_t>, max_warnings> printed{};
    const std::uint64_t hash = fnv1a(text) | 1U;
    for (std::atomic<std::uint64_t>& each : printed) {
        std::uint64_t seen = 0;
        if (each.compare_exchange_strong(seen, hash, std::memory_order_relaxed)) {
            std::fprintf(stderr, "covey: warning: %.*s\n", static_cast<int>(text.size()), text.data());
            return;
        }
        if (seen == hash) return;
    }
}

}  // namespace covey::wire::detail
