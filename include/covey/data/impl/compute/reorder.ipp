#pragma once

#include <covey/data/detail/block.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/array/util.h>
#include <arrow/compute/ordering.h>
#include <arrow/compute/row/grouper.h>
#include <arrow/scalar.h>

#include <algorithm>
#include <numeric>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE array_ptr sort_indices(const batch& rows, const std::vector<sort_key>& keys) {
    std::vector<arrow::compute::SortKey> order;
    arrow::FieldVector fields;
    arrow::ArrayVector columns;
    for (const sort_key& key : keys) {
        order.emplace_back(arrow::FieldRef(static_cast<int>(columns.size())),
                           key.is_descending ? arrow::compute::SortOrder::Descending : arrow::compute::SortOrder::Ascending);
        columns.push_back(storage_of(rows->column(column_index(*rows->schema(), key.column))));
        fields.push_back(arrow::field(key.column, columns.back()->type()));
    }
    const batch sorted_by = arrow::RecordBatch::Make(arrow::schema(std::move(fields)), rows->num_rows(), std::move(columns));
    return value_of(arrow::compute::SortIndices(arrow::Datum(sorted_by), arrow::compute::SortOptions(std::move(order))), "cannot sort");
}

/// Collects all input, and yields the rows at the indices that `Order` returns for it. `Order` may drop columns.
template <class Order>
class reorderer final : public batch_operator {
public:
    reorderer(Order order, size_limits sizes) : m_order(std::move(order)), m_sizes(sizes) {}

    void push(batch rows) override { m_parts.push_back(std::move(rows)); }
    void finish() override {
        if (m_parts.empty()) return;
        m_rows = concatenate(std::exchange(m_parts, {}));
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

inline std::unique_ptr<batch_operator> make_sorter(const sort_step& how, size_limits sizes) {
    auto order = [how](const batch& rows) {
        const array_ptr indices = sort_indices(rows, how.keys);
        const auto* const all = indices->data()->GetValues<std::int64_t>(1);
        const auto rank_of = [&](std::int64_t position) { return std::find(all, all + indices->length(), position) - all; };
        const std::int64_t begin = how.first < 0 ? 0 : rank_of(how.first);
        return indices->Slice(begin, (how.last < 0 ? indices->length() : rank_of(how.last)) - begin);
    };
    return std::make_unique<reorderer<decltype(order)>>(std::move(order), sizes);
}

class merger final : public batch_operator {
public:
    merger(std::vector<sort_key> keys, std::span<const sort_round> rounds, size_limits sizes)
        : m_keys(std::move(keys)), m_rounds(rounds), m_sizes(sizes) {
        expect_rows();
    }

    void push(batch rows) override {
        m_missing_rows -= rows->num_rows();
        (m_kept == nullptr ? m_kept : m_added.emplace_back()) = std::move(rows);
    }
    batch pull() override {
        for (;; sort_next_round()) {
            if (batch rows = m_sorter != nullptr ? m_sorter->pull() : nullptr) return rows;
            if (m_rounds.empty() || m_missing_rows > 0) return nullptr;
        }
    }

private:
    void expect_rows() { m_missing_rows = std::accumulate(m_rounds[0].added.begin(), m_rounds[0].added.end(), std::int64_t{0}); }

    /// Puts the rows in the order of their blocks, which keeps the sort stable.
    batch gather(const sort_round& round) {
        const std::vector<batch> added = std::exchange(m_added, {});
        std::vector<batch> parts;
        std::size_t next = 0;
        std::int64_t offset = 0;
        for (std::size_t i = 0; i < round.kept.size(); offset += round.kept[i++]) {
            if (round.kept[i] != 0) parts.push_back(m_kept->Slice(offset, round.kept[i]));
            for (std::int64_t left = round.added[i]; left > 0; left -= parts.back()->num_rows()) parts.push_back(added.at(next++));
        }
        return concatenate(parts);
    }

    void sort_next_round() {
        const sort_round& round = m_rounds[0];
        const batch all = gather(round);
        m_sorter = make_sorter({m_keys, round.first, round.last}, m_sizes);
        m_sorter->push(all);
        m_sorter->finish();
        m_rounds = m_rounds.subspan(1);
        if (m_rounds.empty()) return;
        std::vector<std::uint32_t> needed;
        std::uint32_t end = 0;
        for (std::size_t i = 0; i < round.kept.size(); ++i) {
            end += round.kept[i] + round.added[i];
            for (std::uint32_t row = end - m_rounds[0].kept[i]; row < end; ++row) needed.push_back(row);
        }
        m_kept = take_rows(all, make_indices(std::move(needed)));
        expect_rows();
    }

    std::vector<sort_key> m_keys;
    std::span<const sort_round> m_rounds;  // that have not begun
    size_limits m_sizes;
    batch m_kept;
    std::vector<batch> m_added;
    std::int64_t m_missing_rows = 0;
    std::unique_ptr<batch_operator> m_sorter;
};

COVEY_INLINE std::unique_ptr<batch_operator> make_merger(std::vector<sort_key> keys, std::span<const sort_round> rounds,
                                                         size_limits sizes) {
    initialize_arrow();
    return std::make_unique<merger>(std::move(keys), rounds, sizes);
}

class top_keeper final : public batch_operator {
public:
    top_keeper(top_step how, size_limits sizes) : m_how(std::move(how)), m_sizes(sizes) {}

    void push(batch rows) override {
        constexpr std::int64_t unsorted_rows_min = 1024;
        if (m_bound != nullptr && rows->num_rows() != 0) {
            const char* const function = m_how.keys[0].is_descending ? "greater_equal" : "less_equal";
            const arrow::Result<arrow::Datum> may_enter = arrow::compute::CallFunction(function, {first_key(*rows), m_bound});
            if (may_enter.ok()) rows = value_of(arrow::compute::Filter(rows, *may_enter)).record_batch();
        }
        if (rows->num_rows() == 0 && !m_parts.empty()) return;
        m_rows += rows->num_rows();
        m_bytes += std::max(bytes_of(*rows), rows->num_rows() * row_bytes_min);
        m_parts.push_back(std::move(rows));
        if (m_rows / 2 < std::max(m_how.rows, unsorted_rows_min) && m_bytes < m_sizes.block) return;
        reduce();
        if (2 * m_bytes >= m_sizes.block) finish();  // the limit is too large to hold its rows
    }
    void finish() override {
        if (m_parts.empty()) return;
        reduce();
        m_output = std::exchange(m_parts, {}).front();
        m_rows = m_bytes = 0;
    }
    batch pull() override { return std::exchange(m_output, nullptr); }

private:
    array_ptr first_key(const arrow::RecordBatch& rows) const {
        return storage_of(rows.column(column_index(*rows.schema(), m_how.keys[0].column)));
    }

    void reduce() {
        batch all = concatenate(m_parts);
        if (m_rows > m_how.rows) {
            all = take_rows(all, sort_indices(all, m_how.keys)->Slice(0, m_how.rows));
            // Null and NaN come last, and comparing with them would keep no row.
            const std::shared_ptr<arrow::Scalar> last = m_how.rows == 0 ? nullptr : value_of(first_key(*all)->GetScalar(m_how.rows - 1));
            if (last != nullptr && last->is_valid && last->Equals(*value_of(first_key(*all)->GetScalar(m_how.rows - 1)))) m_bound = last;
        }
        m_rows = all->num_rows();
        m_bytes = std::max(bytes_of(*all), m_rows * row_bytes_min);
        m_parts.assign(1, all);
    }

    top_step m_how;
    size_limits m_sizes;
    std::vector<batch> m_parts;
    std::int64_t m_rows = 0;
    std::int64_t m_bytes = 0;
    std::shared_ptr<arrow::Scalar> m_bound;  // the first key of the last row that is needed
    batch m_output;
};

class group_splitter final : public batch_operator {
public:
    explicit group_splitter(group_step how) : m_how(std::move(how)) {}

    void push(batch rows) override { m_parts.push_back(std::move(rows)); }
    void finish() override {
        if (m_parts.empty()) return;
        m_rows = concatenate(std::exchange(m_parts, {}));
        if (m_rows->num_rows() == 0 || m_how.keys.empty()) return;
        arrow::compute::ExecBatch keys({}, m_rows->num_rows());
        for (const std::string& name : m_how.keys)
            keys.values.emplace_back(canonical_key(m_rows->column(column_index(*m_rows->schema(), name))));
        const auto grouper = value_of(arrow::compute::Grouper::Make(keys.GetTypes()), "cannot group by these columns");
        const arrow::UInt32Array ids(value_of(grouper->Consume(arrow::compute::ExecSpan(keys))).array());
        m_groups = value_of(arrow::compute::Grouper::MakeGroupings(ids, grouper->num_groups()));
    }
    batch pull() override {
        if (m_groups == nullptr) return std::exchange(m_rows, nullptr);
        return m_next < m_groups->length() ? take_rows(m_rows, m_groups->value_slice(m_next++)) : nullptr;
    }

private:
    group_step m_how;
    std::vector<batch> m_parts;
    batch m_rows;
    std::shared_ptr<arrow::ListArray> m_groups;  // the indices of each one's rows
    std::int64_t m_next = 0;
};

class clusterer final : public batch_operator {
public:
    clusterer(cluster_step how, size_limits sizes) : m_how(std::move(how)), m_sizes(sizes) {}

    void push(batch rows) override {
        if (m_filling == nullptr) m_filling = make_sorter({m_how.keys}, m_sizes);
        m_bytes += std::max(bytes_of(*rows), rows->num_rows() * row_bytes_min);
        m_filling->push(std::move(rows));
        if (m_bytes >= m_sizes.partition()) finish();
    }
    void finish() override {
        if (m_filling == nullptr) return;
        m_filling->finish();
        m_sorted = std::move(m_filling);
        m_bytes = 0;
    }
    batch pull() override { return m_sorted != nullptr ? m_sorted->pull() : nullptr; }

private:
    cluster_step m_how;
    size_limits m_sizes;
    std::unique_ptr<batch_operator> m_filling;
    std::int64_t m_bytes = 0;
    std::unique_ptr<batch_operator> m_sorted;
};

}  // namespace covey::data::detail
