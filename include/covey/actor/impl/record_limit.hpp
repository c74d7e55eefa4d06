// The deadline of a call that carries an actor's arguments and state.
#pragma once

#include <covey/actor/detail/tenure.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>

namespace covey::detail {

/// It allows for a slow link that many actors share, because a call that times out is sent again in full.
inline duration limit_for_record(duration usual, const name_record& record) noexcept {
    constexpr std::size_t bytes_per_second = 64 << 10, max_seconds = 120;
    const std::size_t bytes = record.state.size() + record.plan.arguments.size();
    return usual + std::chrono::seconds(static_cast<std::int64_t>(std::min(bytes / bytes_per_second, max_seconds)));
}

}  // namespace covey::detail
