#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/separated_ties.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>

#include <algorithm>

namespace covey::libtorch::detail {

COVEY_INLINE separated_ties::separated_ties(std::span<const at::Tensor> parameters, std::span<const at::Tensor> buffers) {
    std::vector<at::Tensor> all(parameters.begin(), parameters.end());
    all.insert(all.end(), buffers.begin(), buffers.end());
    const std::vector<std::size_t> firsts = first_tied(all);
    for (std::size_t i = 0; i < all.size(); ++i) {
        if (firsts[i] == i || firsts[i] >= parameters.size()) continue;
        const bool shares_piece = piece_of(all[i]) != nullptr && piece_of(all[i]) == piece_of(all[firsts[i]]);  // tied after `shard`
        if (!shares_piece) m_ties.push_back({all[firsts[i]], all[i]});
    }
}

COVEY_INLINE const separated_ties::tie* separated_ties::find_changed() const {
    for (const tie& each : m_ties) {
        // A load need not write to a piece that is all padding. Rank 0 has no such piece.
        if (local_elements(each.parameter).numel() == 0 || local_elements(each.other).numel() == 0) continue;
        const bool has_changed = local_part(each.parameter)._version() != each.parameter_version;
        if (has_changed != (local_part(each.other)._version() != each.other_version)) return &each;
    }
    return nullptr;
}

COVEY_INLINE const separated_ties::tie* separated_ties::find_updated(std::span<const at::Tensor> optimized) const {
    for (const tie& each : m_ties) {
        const auto changes_it = [&each](const at::Tensor& one) {
            return (one.is_same(each.parameter) || one.is_same(each.other)) && one.grad().defined();
        };
        if (std::ranges::any_of(optimized, changes_it)) return &each;
    }
    return nullptr;
}

COVEY_INLINE void separated_ties::accept_changes() {
    for (tie& each : m_ties) {
        each.parameter_version = local_part(each.parameter)._version();
        each.other_version = local_part(each.other)._version();
    }
}

}  // namespace covey::libtorch::detail
