#pragma once

#include <covey/call/on_every.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE bool is_tolerated(tolerance how) noexcept {
    if (how != tolerance::lost_peers) return how == tolerance::all;
    try {
        throw;
    } catch (const error& e) {
        return is_out_of_reach(e);
    } catch (...) {
        return false;
    }
}

COVEY_INLINE std::size_t fan_out_width(const std::vector<peer_id>& peers) {
    if (peers.size() <= fan_out_max) return peers.size();
    std::vector<peer_id> sorted = peers;
    std::sort(sorted.begin(), sorted.end());
    const auto distinct = static_cast<std::size_t>(std::unique(sorted.begin(), sorted.end()) - sorted.begin());
    return std::max(fan_out_max, distinct);
}

}  // namespace covey::detail
