#pragma once

#include <covey/place/gang_plan.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>

namespace covey::place {

COVEY_INLINE std::optional<std::vector<peer_id>> plan_gang(std::size_t n, gang_layout layout, const std::vector<gang_candidate>& all) {
    struct machine {
        std::uint64_t id = 0;
        std::size_t room = 0;
        std::size_t taken = 0;
    };
    std::vector<machine> machines;
    for (const gang_candidate& each : all) {
        auto at = std::find_if(machines.begin(), machines.end(), [&](const machine& m) { return m.id == each.machine; });
        if (at == machines.end()) at = machines.insert(at, machine{each.machine});
        at->room += each.room;
    }
    std::size_t left = n;
    if (layout == gang_layout::pack || layout == gang_layout::strict_pack) {
        // The smallest that has room for all, else the largest first.
        const auto smaller = [](const machine& a, const machine& b) { return a.room < b.room; };
        std::sort(machines.begin(), machines.end(), smaller);
        const auto fits = std::find_if(machines.begin(), machines.end(), [n](const machine& m) { return m.room >= n; });
        if (fits != machines.end()) {
            fits->taken = n;
            left = 0;
        } else if (layout == gang_layout::strict_pack) {
            return std::nullopt;
        }
        for (auto m = machines.rbegin(); m != machines.rend() && left > 0; ++m) left -= m->taken = std::min(m->room, left);
    } else {
        // One round after the other.
        for (std::size_t before = left + 1; left > 0 && left < before;) {
            before = left;
            for (machine& m : machines) {
                if (left == 0 || m.taken == m.room || (layout == gang_layout::strict_spread && m.taken == 1)) continue;
                ++m.taken;
                --left;
            }
        }
    }
    if (left > 0) return std::nullopt;
    std::vector<peer_id> places;
    for (const machine& m : machines) {
        // The peers of a machine take turns.
        std::vector<gang_candidate> peers;
        std::copy_if(all.begin(), all.end(), std::back_inserter(peers), [&m](const gang_candidate& each) { return each.machine == m.id; });
        for (std::size_t taken = 0, i = 0; taken < m.taken; ++i) {
            gang_candidate& each = peers[i % peers.size()];
            if (each.room == 0) continue;
            --each.room;
            ++taken;
            places.push_back(each.id);
        }
    }
    COVEY_ASSERT(places.size() == n);
    return places;
}

}  // namespace covey::place
