#pragma once

#include <covey/mesh/view.hpp>

#include <algorithm>

namespace covey::mesh {

COVEY_INLINE const member* view::find(peer_id id) const noexcept {
    if (members.empty()) return nullptr;
    if (members.front().id() == id) return &members.front();
    const auto at = std::lower_bound(members.begin() + 1, members.end(), id, [](const member& m, peer_id x) { return m.id() < x; });
    return at != members.end() && at->id() == id ? &*at : nullptr;
}

}  // namespace covey::mesh
