#pragma once

#include <covey/core/random.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/compute/ordering.h>

#include <algorithm>
#include <numeric>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE array_ptr sort_indices(const batch& rows, const std::vector<sort_key>& keys) {
    std::vector<arrow::compute::SortKey> order;
    order.reserve(keys.size());
    for (const sort_key& key : keys) {
        order.emplace_back(arrow::FieldRef(column_index(*rows->schema(), key.column)),
                           key.is_descending ? arrow::compute::SortOrder::Descending : arrow::compute::SortOrder::Ascending);
    }
    return value_of(arrow::compute::SortIndices(arrow::Datum(rows), arrow::compute::SortOptions(std::move(order))), "cannot sort");
}

/// Collects all input, and yields the rows at the indices that `Order` returns for it.
template <class Order>
class reorderer final : public batch_operator {
public:
    reorderer(Order order, size_limits sizes) : m_order(std::move(order)), m_sizes(sizes) {}

    void push(batch rows) override { m_parts.push_back(std::move(rows)); }
    void finish() override {
        if (m_parts.empty()) return;
        m_rows = concatenate(m_parts);
        m_parts.clear();
        m_indices = m_order(m_rows);
        m_step = rows_in(m_sizes.batch_bytes(), *m_rows);
    }
    batch pull() override {
        if (m_rows == nullptr) return nullptr;
        batch some = take_rows(m_rows, m_indices->Slice(m_offset, m_step));
        m_offset += m_step;
        if (m_offset >= m_indices->length()) m_rows = nullptr;
        return some;
    }

private:
    Order m_order;
    size_limits m_sizes;
    std::vector<batch> m_parts;
    batch m_rows;
    array_ptr m_indices;
    std::int64_t m_offset = 0;
    std::int64_t m_step = 0;
};

COVEY_INLINE std::unique_ptr<batch_operator> make_sorter(const sort_step& how, size_limits sizes) {
    auto order = [how](const batch& rows) {
        const array_ptr indices = sort_indices(rows, how.keys);
        const auto* const all = indices->data()->GetValues<std::int64_t>(1);
        const auto rank_of = [&](std::int64_t position) { return std::find(all, all + indices->length(), position) - all; };
        const std::int64_t begin = how.first < 0 ? 0 : rank_of(how.first);
        return indices->Slice(begin, (how.last < 0 ? indices->length() : rank_of(how.last)) - begin);
    };
    return std::make_unique<reorderer<decltype(order)>>(std::move(order), sizes);
}

COVEY_INLINE std::unique_ptr<batch_operator> make_permuter(const permute_step& how, size_limits sizes) {
    auto order = [how](const batch& rows) {
        std::vector<std::uint32_t> positions(static_cast<std::size_t>(rows->num_rows()));
        std::iota(positions.begin(), positions.end(), 0U);
        random_source(how.seed).shuffle(std::span(positions));
        return make_indices(std::move(positions));
    };
    return std::make_unique<reorderer<decltype(order)>>(order, sizes);
}

}  // namespace covey::data::detail
