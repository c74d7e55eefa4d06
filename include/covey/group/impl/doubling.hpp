// The steps of recursive doubling and of a broadcast, which the planner and the shortcut for shared memory both follow.
#pragma once

#include <covey/group/detail/plan.hpp>

#include <bit>
#include <cstddef>

namespace covey::detail::group_ops {

/// An all_reduce of up to this size in one segment uses recursive doubling.
inline constexpr std::size_t max_doubling_bytes_in_segment = std::size_t{8} << 10;

/// Calls `send(position)` and `receive(position, action)` for the rank at position `me`, in order, until one returns false. Returns true
/// if none did. Each step moves all the data, and no two sends or two receives have the same partner.
///
/// Both ranks of a pair compute the same expression, with the lower one's operand first. Ranks beyond a power of two give their data to
/// a partner and get the result from it.
template <class Send, class Receive>
bool for_each_doubling_step(std::size_t size, std::size_t me, Send send, Receive receive) {
    using action = transfer::action;
    const std::size_t paired = std::bit_floor(size);
    if (me >= paired) return send(me - paired) && receive(me - paired, action::copy);
    const bool has_extra = me + paired < size;
    if (has_extra && !receive(me + paired, action::combine)) return false;
    for (std::size_t d = 1; d < paired; d *= 2) {
        const std::size_t other = me ^ d;
        if (!send(other) || !receive(other, me < other ? action::combine : action::combine_reversed)) return false;
    }
    return !has_extra || send(me + paired);
}

/// Calls `round(distance, gives, gets)` for the rank that is `r` positions ahead of the root, until one returns false. Returns true if
/// none did. In a round of this binomial tree, a rank may give the data to the one that far ahead, or get it from the one that far behind.
template <class Round>
bool for_each_tree_round(std::size_t size, std::size_t r, Round round) {
    for (std::size_t d = 1; d < size; d *= 2) {
        if (!round(d, r < d && r + d < size, d <= r && r < 2 * d)) return false;
    }
    return true;
}

}  // namespace covey::detail::group_ops
