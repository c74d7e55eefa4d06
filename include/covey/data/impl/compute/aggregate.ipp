#pragma once

#include <covey/data/impl/compute/accumulators.ipp>
#include <covey/data/impl/compute/key_table.ipp>
#include <covey/data/impl/compute/lists.ipp>
#include <covey/data/impl/compute/quantiles.ipp>

#include <arrow/array/util.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/scalar.h>

#include <algorithm>
#include <utility>

namespace covey::data::detail {

inline bool counts_distinct(const aggregation& result) noexcept { return result.function() == aggregation::kind::count_distinct; }
inline bool collects(const aggregation& result) noexcept { return result.function() == aggregation::kind::list; }

/// Yields each batch once for every `count_distinct`, with nulls in place of the others' values. The first copy also has the values of
/// the other results. A shuffle by the keys and the counted values then spreads even one group over all tasks.
/// Lists get a last copy without counted values, so that the rows of each group stay together, and in order.
class expander final : public batch_operator {
public:
    explicit expander(aggregate_step how) : m_how(std::move(how)) {}

    void push(batch rows) override {
        m_rows = std::move(rows);
        m_next = 0;
    }

    batch pull() override {
        const bool is_first = m_next == 0;
        while (m_next < m_how.results.size() && !counts_distinct(m_how.results[m_next])) ++m_next;
        const bool is_last = m_next == m_how.results.size();
        if (m_rows == nullptr || m_next > m_how.results.size() || (is_last && std::ranges::none_of(m_how.results, collects)))
            return nullptr;
        const aggregation* const counted = is_last ? nullptr : &m_how.results[m_next];
        ++m_next;
        const std::int64_t length = m_rows->num_rows();
        arrow::FieldVector fields;
        arrow::ArrayVector columns;
        const auto add = [&](const std::string& name, const array_ptr& values, bool is_used) {
            fields.push_back(arrow::field(name, values->type()));
            columns.push_back(is_used ? values : value_of(arrow::MakeArrayOfNull(values->type(), length)));
        };
        const auto input = [this](const std::string& name) { return m_rows->column(column_index(*m_rows->schema(), name)); };
        for (const std::string& key : m_how.keys) add(key, input(key), true);
        for (const aggregation& each : m_how.results) {
            add(each.name(),
                each.function() == aggregation::kind::count_rows ? repeat(arrow::BooleanScalar(true), length) : input(each.column()),
                counts_distinct(each) ? &each == counted
                : collects(each)      ? is_last
                                      : is_first);
        }
        return arrow::RecordBatch::Make(arrow::schema(std::move(fields)), length, std::move(columns));
    }

private:
    aggregate_step m_how;
    batch m_rows;
    std::size_t m_next = 0;  // the result after the one that was last counted
};

/// States are the keys followed by a column for each accumulator. A mean has two: the sum and the count.
class aggregator final : public batch_operator {
    using phase = aggregate_step::phase;

public:
    aggregator(aggregate_step how, size_limits sizes) : m_how(std::move(how)), m_sizes(sizes) {}

    void push(batch rows) override {
        if (m_schema == nullptr) start(rows->schema());
        if (!m_schema->Equals(*rows->schema())) {
            throw data_error("the input of an aggregate changes its columns from " + describe(*m_schema) + " to " +
                             describe(*rows->schema()));
        }
        if (rows->num_rows() == 0) return;
        const arrow::Datum ids =
            make_indices(m_table ? add_keys(*rows) : std::vector<std::uint32_t>(static_cast<std::size_t>(rows->num_rows())));
        for (std::size_t i = 0; i < m_accumulators.size(); ++i) {
            m_accumulators[i]->resize(groups());
            m_accumulators[i]->consume(m_inputs[i] < 0 ? nullptr : rows->column(m_inputs[i]), ids);
        }
        // Distinct values must be counted once. Their shuffle has limited how many a task gets.
        if (m_how.part != phase::partial || !m_table || std::ranges::any_of(m_how.results, counts_distinct)) return;
        constexpr std::int64_t state_bytes = 24;
        std::int64_t bytes = m_table->bytes() + m_key_bytes;
        for (const auto& each : m_accumulators) bytes += groups() * state_bytes + 2 * each->variable_bytes();
        if (bytes > 3 * m_sizes.block) finish();
    }

    void finish() override {
        if (m_schema == nullptr && !m_how.is_distinct && m_how.keys.empty() && m_how.part != phase::partial)
            m_output = results_of_nothing();
        if (m_schema == nullptr) return;
        const std::int64_t length = groups();
        arrow::ArrayVector columns;
        std::vector<std::string> names = m_how.keys;
        if (std::exchange(m_table, std::nullopt)) columns = concatenate(std::exchange(m_new_keys, {}))->columns();
        auto state = m_accumulators.begin();
        for (const aggregation& result : m_how.results) {
            columns.push_back((*state++)->finalize());
            names.push_back(result.name());
            if (result.function() != aggregation::kind::mean) continue;
            const array_ptr counts = (*state++)->finalize();
            if (m_how.part == phase::partial) {
                columns.push_back(counts);
                names.push_back(result.name() + " count");
            } else {
                columns.back() = value_of(arrow::compute::Divide(columns.back(), counts)).make_array();  // the sum of no values is null
            }
        }
        arrow::FieldVector fields;
        for (std::size_t i = 0; i < columns.size(); ++i) fields.push_back(arrow::field(names[i], columns[i]->type()));
        m_output = arrow::RecordBatch::Make(arrow::schema(std::move(fields)), length, std::move(columns));
        m_offset = 0;
        m_step = rows_in(m_sizes.batch_bytes(), *m_output);
        m_schema = nullptr;
        m_key_bytes = 0;
        m_accumulators.clear();
        m_inputs.clear();
    }

    batch pull() override {
        if (m_output == nullptr) return nullptr;
        batch some = m_output->Slice(m_offset, m_step);
        m_offset += m_step;
        if (m_offset >= m_output->num_rows()) m_output = nullptr;
        return some;
    }

private:
    std::int64_t groups() const { return m_table ? m_table->size() : 1; }

    /// Returns the group of each row.
    std::vector<std::uint32_t> add_keys(const arrow::RecordBatch& rows) {
        const batch keys = value_of(rows.SelectColumns(m_keys));
        const std::uint32_t known = m_table->size();
        std::vector<std::uint32_t> ids = m_table->insert(keys->columns());
        if (m_table->size() == known) return ids;
        std::vector<std::uint32_t> first_rows;
        for (std::uint32_t row = 0; row < ids.size(); ++row) {
            if (ids[row] == known + first_rows.size()) first_rows.push_back(row);
        }
        const batch added = take_rows(keys, make_indices(std::move(first_rows)));
        arrow::ArrayVector columns = added->columns();
        for (array_ptr& each : columns) each = from_storage(canonical_key(each), each->type());
        m_new_keys.push_back(arrow::RecordBatch::Make(added->schema(), added->num_rows(), std::move(columns)));
        constexpr std::int64_t column_overhead = 512;
        m_key_bytes += bytes_of(*added) + column_overhead * added->num_columns();
        return ids;
    }

    /// For input that had no batch, and therefore has no types.
    batch results_of_nothing() const {
        using kind = aggregation::kind;
        arrow::FieldVector fields;
        arrow::ArrayVector columns;
        for (const aggregation& each : m_how.results) {
            const bool counts =
                each.function() == kind::count_rows || each.function() == kind::count || each.function() == kind::count_distinct;
            columns.push_back(
                value_of(counts ? arrow::MakeArrayFromScalar(arrow::Int64Scalar(0), 1) : arrow::MakeArrayOfNull(arrow::null(), 1)));
            fields.push_back(arrow::field(each.name(), columns.back()->type()));
        }
        return arrow::RecordBatch::Make(arrow::schema(std::move(fields)), 1, std::move(columns));
    }

    void start(const schema_ptr& schema) {
        m_schema = schema;
        m_keys.clear();
        if (m_how.is_distinct) m_how.keys = schema->field_names();
        for (const std::string& key : m_how.keys) {
            m_keys.push_back(m_how.part == phase::merge ? static_cast<int>(m_keys.size()) : column_index(*schema, key));
            check_key_type(*storage_type(schema->field(m_keys.back())->type()));
        }
        if (!m_keys.empty()) {
            m_table.emplace();
            m_new_keys.push_back(value_of(empty_batch(schema)->SelectColumns(m_keys)));
        }
        for (const aggregation& result : m_how.results) add_accumulators(result);
        for (const auto& each : m_accumulators) each->resize(groups());
    }

    void add_accumulators(const aggregation& result) {
        using kind = aggregation::kind;
        const bool merges = m_how.part == phase::merge;
        const auto next_input = [&] {
            int column = static_cast<int>(m_keys.size() + m_accumulators.size());
            if (!merges) column = result.function() == kind::count_rows ? -1 : column_index(*m_schema, result.column());
            m_inputs.push_back(column);
            return column >= 0 ? m_schema->field(column)->type() : nullptr;
        };
        const auto add = [&](const char* function, const type_ptr& type) {
            m_accumulators.push_back(std::make_unique<arrow_accumulator>(function, type, result.name()));
        };
        const auto add_count = [&](const type_ptr& type) {
            merges ? add("hash_sum", type) : m_accumulators.push_back(std::make_unique<counter>());
        };
        const type_ptr type = next_input();
        switch (result.function()) {
            case kind::count_rows:
            case kind::count: return add_count(type);
            case kind::count_distinct: return add(merges ? "hash_sum" : "hash_count_distinct", type);
            case kind::stddev:
            case kind::variance: return m_accumulators.push_back(std::make_unique<spread>(*type, result, m_how.part));
            case kind::quantile: return m_accumulators.push_back(std::make_unique<quantile_accumulator>(*type, result, m_how.part));
            case kind::list: return m_accumulators.push_back(std::make_unique<list_accumulator>(type, m_how.part));
            case kind::min:
            case kind::max: return m_accumulators.push_back(make_extreme(type, result));
            case kind::sum: return m_accumulators.push_back(make_sum(type, result, m_how.part));
            case kind::mean: m_accumulators.push_back(make_sum(type, result, m_how.part)); return add_count(next_input());
        }
    }

    aggregate_step m_how;
    size_limits m_sizes;
    schema_ptr m_schema;  // null: nothing is accumulated
    std::vector<int> m_keys;
    std::optional<key_table> m_table;  // empty without keys
    std::vector<batch> m_new_keys;     // of the groups that each batch has added
    std::int64_t m_key_bytes = 0;
    std::vector<std::unique_ptr<accumulator>> m_accumulators;
    std::vector<int> m_inputs;  // the column of each accumulator, or -1
    batch m_output;
    std::int64_t m_offset = 0;
    std::int64_t m_step = 1;
};

}  // namespace covey::data::detail
