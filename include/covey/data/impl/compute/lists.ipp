// From lists to rows, and from rows to lists.
#pragma once

#include <covey/data/impl/compute/accumulators.ipp>
#include <covey/data/impl/compute/struct_entries.ipp>

#include <arrow/array/concatenate.h>

#include <limits>
#include <numeric>

namespace covey::data::detail {

/// One list may give any number of batches.
class exploder final : public batch_operator {
public:
    exploder(explode_step how, size_limits sizes) : m_how(std::move(how)), m_sizes(sizes) {}

    void push(batch rows) override {
        m_index = column_index(*rows->schema(), m_how.column);
        m_lists = rows->column(m_index);
        if (m_lists->type_id() == arrow::Type::STRUCT)
            m_lists = struct_entries(static_cast<const arrow::StructArray&>(*m_lists), m_how.column);
        m_elements = m_lists;  // a column of nulls has no type yet
        const bool has_lists = visit_lists(*m_lists, [this](const auto& lists) { m_elements = lists.values(); });
        if (!has_lists && m_lists->type_id() != arrow::Type::NA) {
            throw data_error("cannot explode \"" + m_how.column + "\", which has the type " + m_lists->type()->ToString() +
                             "; it needs a map, a struct or a list, such as the result of split");
        }
        m_others = value_of(rows->RemoveColumn(m_index));
        m_field = arrow::field(rows->column_name(m_index), m_elements->type());
        m_row = m_element = 0;
        const batch elements = arrow::RecordBatch::Make(arrow::schema({m_field}), m_elements->length(), {m_elements});
        m_step = std::min(rows_in(m_sizes.batch_bytes(), *m_others), rows_in(m_sizes.batch_bytes(), *elements));
    }

    batch pull() override {
        if (m_others == nullptr) return nullptr;
        m_origins.clear();
        std::vector<std::uint64_t> positions;
        const bool has_lists = visit_lists(*m_lists, [&](const auto& lists) {
            while (m_row < lists.length() && std::ssize(positions) < m_step) {
                if (lists.IsNull(m_row) || m_element == lists.value_length(m_row)) {
                    ++m_row;
                    m_element = 0;
                    continue;
                }
                m_origins.push_back(static_cast<std::uint32_t>(m_row));
                positions.push_back(static_cast<std::uint64_t>(lists.value_offset(m_row) + m_element++));
            }
        });
        const batch repeated = take_rows(m_others, make_indices(m_origins));
        if (!has_lists || m_row == m_lists->length()) m_others = nullptr;
        const arrow::UInt64Array indices(repeated->num_rows(), arrow::Buffer::FromVector(std::move(positions)));
        return value_of(repeated->AddColumn(m_index, m_field, take_values(m_elements, indices)));
    }

    std::optional<std::int64_t> origin_of(std::int64_t row) override { return m_origins.at(static_cast<std::size_t>(row)); }

private:
    explode_step m_how;
    size_limits m_sizes;
    int m_index = 0;
    std::shared_ptr<arrow::Field> m_field;
    array_ptr m_lists;
    array_ptr m_elements;
    batch m_others;  // null once all its rows are done
    std::int64_t m_step = 1;
    std::int64_t m_row = 0;
    std::int64_t m_element = 0;            // within that row's list
    std::vector<std::uint32_t> m_origins;  // of the last output
};

/// The state of a group is its list.
class list_accumulator final : public accumulator {
public:
    list_accumulator(const type_ptr& input, aggregate_step::phase part)
        : m_merges(part == aggregate_step::phase::merge), m_parts{empty_array(m_merges ? input->field(0)->type() : input)} {}

    void resize(std::int64_t groups) override { m_group_count = static_cast<std::size_t>(groups); }
    std::int64_t variable_bytes() const noexcept override { return m_bytes; }

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        const auto* const lists = m_merges ? static_cast<const arrow::ListArray*>(values.get()) : nullptr;
        std::vector<std::uint32_t> taken;
        for (std::int64_t row = 0; row < values->length(); ++row) {
            if (values->IsNull(row)) continue;
            const std::int64_t first = m_merges ? lists->value_offset(row) : row;
            const std::int64_t end = first + (m_merges ? lists->value_length(row) : 1);
            for (std::int64_t i = first; i < end; ++i) taken.push_back(static_cast<std::uint32_t>(i));
            m_groups.insert(m_groups.end(), static_cast<std::size_t>(end - first), groups[row]);
        }
        if (m_groups.size() >= std::numeric_limits<std::int32_t>::max())
            throw data_error("cannot collect more than 2 billion values into the lists of one task; group by more keys");
        const array_ptr& added = m_parts.emplace_back(take_values(m_merges ? lists->values() : values, *make_indices(std::move(taken))));
        m_bytes += bytes_of(*added->data()) + 4 * added->length();
    }

    array_ptr finalize() override {
        std::vector<std::int32_t> offsets(m_group_count + 1);
        for (const std::uint32_t group : m_groups) ++offsets[group + 1];
        const auto length = static_cast<std::int64_t>(m_group_count);
        const std::shared_ptr<arrow::Buffer> validity = value_of(arrow::AllocateEmptyBitmap(length));
        for (std::int64_t i = 0; i < length; ++i) arrow::bit_util::SetBitTo(validity->mutable_data(), i, offsets.begin()[i + 1] != 0);
        std::partial_sum(offsets.begin(), offsets.end(), offsets.begin());
        std::vector<std::int32_t> next = offsets;
        std::vector<std::uint32_t> order(m_groups.size());
        for (std::uint32_t i = 0; i < m_groups.size(); ++i) order.begin()[next[m_groups[i]]++] = i;
        const array_ptr all = value_of(arrow::Concatenate(std::exchange(m_parts, {}), block_pool()), "cannot collect a list");
        return std::make_shared<arrow::ListArray>(arrow::list(all->type()), length, arrow::Buffer::FromVector(std::move(offsets)),
                                                  take_values(all, *make_indices(std::move(order)), block_pool()), validity);
    }

private:
    bool m_merges;
    arrow::ArrayVector m_parts;           // the values in the order of their rows
    std::vector<std::uint32_t> m_groups;  // of each value
    std::size_t m_group_count = 0;
    std::int64_t m_bytes = 0;
};

}  // namespace covey::data::detail
