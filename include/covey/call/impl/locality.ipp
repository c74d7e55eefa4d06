#pragma once

#include <covey/call/detail/locality.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE void locality::add(peer_id who, std::uint64_t bytes) {
    const auto at = std::find_if(m_all.begin(), m_all.end(), [who](const auto& each) { return each.first == who; });
    if (at != m_all.end()) {
        at->second += bytes;
    } else if (m_all.size() < peers_max) {
        m_all.emplace_back(who, bytes);
    }
}

}  // namespace covey::detail
