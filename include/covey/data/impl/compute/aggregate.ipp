#pragma once

#include <covey/data/impl/compute/accumulators.ipp>

#include <arrow/array/util.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/compute/row/grouper.h>
#include <arrow/scalar.h>

#include <algorithm>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE bool is_decomposable(const std::vector<aggregation>& results) {
    return std::none_of(results.begin(), results.end(), [](const aggregation& each) {
        using enum aggregation::kind;
        return each.function() == count_distinct || each.function() == stddev || each.function() == variance;
    });
}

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
        const batch keys = value_of(rows->SelectColumns(m_keys));
        arrow::compute::ExecBatch key_columns(*keys);
        for (arrow::Datum& key : key_columns.values) key = canonical_key(key.make_array());
        const arrow::Datum ids = m_grouper != nullptr ? value_of(m_grouper->Consume(arrow::compute::ExecSpan(key_columns)))
                                                      : value_of(arrow::MakeArrayFromScalar(arrow::UInt32Scalar(0), rows->num_rows()));
        for (std::size_t i = 0; i < m_accumulators.size(); ++i) {
            m_accumulators[i]->resize(groups());
            m_accumulators[i]->consume(m_inputs[i] < 0 ? nullptr : rows->column(m_inputs[i]), ids);
        }
        constexpr std::int64_t table_bytes = 32;
        constexpr std::int64_t state_bytes = 24;
        const std::int64_t group_bytes = 2 * bytes_of(*keys) / rows->num_rows() + table_bytes + state_bytes * std::ssize(m_accumulators);
        if (m_how.part == phase::partial && groups() * group_bytes > 2 * m_sizes.partition()) finish();
    }

    void finish() override {
        if (m_schema == nullptr && !m_how.is_distinct && m_how.keys.empty() && m_how.part != phase::partial)
            m_output = results_of_nothing();
        if (m_schema == nullptr) return;
        arrow::ArrayVector columns;
        std::vector<std::string> names = m_how.keys;
        if (m_grouper != nullptr) {
            for (const arrow::Datum& key : value_of(m_grouper->GetUniques()).values) {
                columns.push_back(from_storage(key.make_array(), m_schema->field(m_keys[columns.size()])->type()));
            }
        }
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
        m_output = arrow::RecordBatch::Make(arrow::schema(std::move(fields)), groups(), std::move(columns));
        m_offset = 0;
        m_step = rows_in(m_sizes.batch_bytes(), *m_output);
        m_schema = nullptr;
        m_grouper = nullptr;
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
    std::int64_t groups() const { return m_grouper != nullptr ? m_grouper->num_groups() : 1; }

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
        std::vector<arrow::TypeHolder> types;
        for (const std::string& key : m_how.keys) {
            m_keys.push_back(m_how.part == phase::merge ? static_cast<int>(m_keys.size()) : column_index(*schema, key));
            types.emplace_back(storage_type(schema->field(m_keys.back())->type()));
        }
        if (!types.empty()) m_grouper = value_of(arrow::compute::Grouper::Make(types), "cannot group by these columns");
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
        const type_ptr type = next_input();
        const bool is_real = type != nullptr && (is_number(*type) || type->id() == arrow::Type::BOOL || type->id() == arrow::Type::NA);
        switch (result.function()) {
            case kind::count_rows: return add(merges ? "hash_sum" : "hash_count_all", type);
            case kind::count: return add(merges ? "hash_sum" : "hash_count", type);
            case kind::count_distinct: return add("hash_count_distinct", type);
            case kind::stddev: return add("hash_stddev", is_real ? arrow::float64() : type);
            case kind::variance: return add("hash_variance", is_real ? arrow::float64() : type);
            case kind::min:
            case kind::max: return m_accumulators.push_back(make_extreme(type, result));
            case kind::sum: return m_accumulators.push_back(make_sum(type, result, m_how.part));
            case kind::mean:
                m_accumulators.push_back(make_sum(type, result, m_how.part));
                return add(merges ? "hash_sum" : "hash_count", next_input());
        }
    }

    aggregate_step m_how;
    size_limits m_sizes;
    schema_ptr m_schema;  // null: nothing is accumulated
    std::vector<int> m_keys;
    std::unique_ptr<arrow::compute::Grouper> m_grouper;  // null without keys
    std::vector<std::unique_ptr<accumulator>> m_accumulators;
    std::vector<int> m_inputs;  // the column of each accumulator, or -1
    batch m_output;
    std::int64_t m_offset = 0;
    std::int64_t m_step = 1;
};

COVEY_INLINE std::unique_ptr<batch_operator> make_aggregator(const aggregate_step& how, size_limits sizes) {
    return std::make_unique<aggregator>(how, sizes);
}

}  // namespace covey::data::detail
