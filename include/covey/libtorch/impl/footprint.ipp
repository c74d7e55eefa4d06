#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>

#include <ATen/ops/zeros.h>

#include <algorithm>
#include <memory>
#include <numeric>

namespace covey::libtorch::detail {

COVEY_INLINE footprint::footprint(const at::Tensor& tensor)
    : m_storage(tensor.storage().getWeakStorageImpl()),
      m_device(tensor.device()),
      m_sizes(tensor.sizes().vec()),
      m_strides(tensor.strides().vec()),
      m_has_gaps(!tensor.is_non_overlapping_and_dense()) {
    if (tensor.numel() == 0) return;
    const std::int64_t element = tensor.element_size();
    // Not through data_ptr(), which throws while the storage is locked.
    const void* const base = tensor.storage().unsafeGetStorageImpl()->_mutable_data_ptr_no_checks().get();
    if (base == nullptr) return;
    m_begin = reinterpret_cast<std::uintptr_t>(base) + static_cast<std::uintptr_t>(tensor.storage_offset() * element);
    m_end = m_begin + static_cast<std::uintptr_t>(element);
    for (std::size_t i = 0; i < m_sizes.size(); ++i) {
        m_strides[i] *= element;
        m_end += static_cast<std::uintptr_t>((m_sizes[i] - 1) * m_strides[i]);
    }
    m_sizes.push_back(element);
    m_strides.push_back(1);
}

COVEY_INLINE bool footprint::overlaps(const footprint& other) const {
    if (m_device != other.m_device || m_begin >= other.m_end || other.m_begin >= m_end) return false;
    // The addresses of a storage that has been freed may belong to another by now.
    if (m_storage != other.m_storage && (m_storage.expired() || other.m_storage.expired())) return false;
    if (!m_has_gaps && !other.m_has_gaps) return true;
    const std::uintptr_t first = std::min(m_begin, other.m_begin);
    const at::Tensor marks = at::zeros({static_cast<std::int64_t>(std::max(m_end, other.m_end) - first)}, at::kBool);
    const auto marks_of = [&](const footprint& each) {
        return marks.as_strided(each.m_sizes, each.m_strides, static_cast<std::int64_t>(each.m_begin - first));
    };
    marks_of(*this).fill_(true);
    return marks_of(other).any().item<bool>();
}

COVEY_INLINE std::vector<std::size_t> first_tied(std::span<const at::Tensor> tensors) {
    std::vector<std::pair<footprint, std::size_t>> sorted;
    for (std::size_t i = 0; i < tensors.size(); ++i) {
        const at::Tensor& each = tensors[i];
        if (!each.defined() || !each.has_storage() || each.is_nested()) continue;
        const piece* const mine = piece_of(each);
        sorted.emplace_back(mine != nullptr && mine->origin != nullptr ? *mine->origin : footprint(local_part(each)), i);
    }
    std::ranges::sort(sorted, {}, [](const auto& each) { return each.first.begin(); });

    std::vector<std::size_t> firsts(tensors.size());
    std::iota(firsts.begin(), firsts.end(), std::size_t{0});
    for (auto one = sorted.begin(); one != sorted.end(); ++one) {
        for (auto other = one + 1; other != sorted.end() && other->first.begin() < one->first.end(); ++other) {
            const std::size_t mine = firsts[one->second], theirs = firsts[other->second];
            if (mine != theirs && one->first.overlaps(other->first))
                std::ranges::replace(firsts, std::max(mine, theirs), std::min(mine, theirs));
        }
    }
    return firsts;
}

COVEY_INLINE std::vector<bool> are_tied(std::span<const at::Tensor> tensors) {
    const std::vector<std::size_t> firsts = first_tied(tensors);
    std::vector<bool> flags(firsts.size());
    for (std::size_t i = 0; i < firsts.size(); ++i) {
        if (firsts[i] != i) flags[i] = flags[firsts[i]] = true;
    }
    return flags;
}

COVEY_INLINE std::optional<std::pair<std::string, std::string>> assign_tied(std::span<const assignment> all) {
    std::vector<at::Tensor> before;
    before.reserve(all.size());
    for (const assignment& each : all) before.push_back(each.target.clone());
    for (const assignment& each : all) each.target.copy_(each.values);
    for (auto one = all.begin(); one != all.end(); ++one) {
        if (one->target.allclose(one->values.to(one->target.options()), 0, 0, true)) continue;
        const footprint mine(one->target);
        const auto other =
            std::find_if(one + 1, all.end(), [&mine](const assignment& each) { return mine.overlaps(footprint(each.target)); });
        if (other == all.end()) continue;
        for (std::size_t i = 0; i < all.size(); ++i) all[i].target.copy_(before[i]);
        return std::pair(one->name, other->name);
    }
    return std::nullopt;
}

}  // namespace covey::libtorch::detail
