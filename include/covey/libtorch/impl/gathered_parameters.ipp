#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/gathered_parameters.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>

#include <c10/core/DeviceGuard.h>
#include <c10/util/accumulate.h>

#include <algorithm>

namespace covey::libtorch::detail {

COVEY_INLINE void gathered_parameters::add(const at::Tensor& parameter, bool is_small) {
    const piece& layout = *piece_of(parameter);
    const at::Tensor rows = layout.memory.new_empty({static_cast<std::int64_t>(layout.ranks), layout.memory.numel()});
    const at::Tensor whole = rows.view({-1}).narrow(0, 0, c10::multiply_integers(layout.shape)).view(layout.shape);
    if (is_small) m_small.push_back(m_entries.size());
    m_entries.push_back({parameter, parameter.variable_data(), layout.memory, rows, whole, is_small});
    if (!is_small) set_memory(m_entries.back(), false);
    set_access_error(rows, used_outside);
}

COVEY_INLINE std::int64_t gathered_parameters::version() const {
    std::int64_t sum = 0;
    for (const entry& each : m_entries) sum += each.mine._version();
    return sum;
}

COVEY_INLINE index_list gathered_parameters::missing(const index_list& wanted) const {
    index_list indices = m_has_small ? index_list() : m_small;
    for (const std::size_t i : wanted) {
        if (!is_small(i) && std::ranges::count(m_filled_large, i) == 0) indices.push_back(i);
    }
    return indices;
}

COVEY_INLINE void gathered_parameters::fill(const index_list& bucket, const at::Tensor& rows) {
    const c10::DeviceGuard on_device(rows.device());
    std::int64_t offset = 0;
    for (const std::size_t i : bucket) {
        const entry& each = m_entries[i];
        set_access_error(each.rows, nullptr);
        if (each.is_small) {
            m_has_small = true;
        } else {
            set_memory(each, true);
            m_filled_large.push_back(i);
        }
        each.rows.copy_(rows.narrow(1, offset, each.mine.numel()));
        set_access_error(each.rows, used_outside);
        offset += each.mine.numel();
    }
}

COVEY_INLINE void gathered_parameters::unlock(const index_list& indices) const {
    for (const std::size_t i : indices) {
        set_access_error(m_entries[i].rows, nullptr);
        m_entries[i].parameter.set_data(m_entries[i].whole);
    }
}

COVEY_INLINE void gathered_parameters::lock(const index_list& indices) const {
    for (const std::size_t i : indices) {
        m_entries[i].parameter.set_data(m_entries[i].sharded);
        set_access_error(m_entries[i].rows, used_outside);
    }
}

COVEY_INLINE void gathered_parameters::keep_changes(const index_list& indices) const {
    for (const std::size_t i : indices) {
        const entry& each = m_entries[i];
        each.mine.copy_(each.rows[static_cast<std::int64_t>(piece_of(each.sharded)->rank)]);
    }
}

COVEY_INLINE void gathered_parameters::free_large(const index_list& kept) {
    std::erase_if(m_filled_large, [&](std::size_t i) {
        if (std::ranges::count(kept, i) != 0) return false;
        set_access_error(m_entries[i].rows, nullptr);
        set_memory(m_entries[i], false);
        set_access_error(m_entries[i].rows, used_outside);
        return true;
    });
}

COVEY_INLINE void gathered_parameters::forget() {
    free_large();
    m_has_small = false;
}

COVEY_INLINE void gathered_parameters::set_memory(const entry& large, bool is_allocated) {
    const c10::Storage& storage = large.rows.storage();
    storage.set_data_ptr_noswap(is_allocated ? storage.allocator()->allocate(large.rows.nbytes()) : at::DataPtr(nullptr, storage.device()));
}

}  // namespace covey::libtorch::detail
