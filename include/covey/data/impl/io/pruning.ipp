// Deciding from partition values and Parquet statistics that no row passes a filter. Any doubt keeps the rows.
#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/partitions.ipp>

#include <arrow/compute/expression.h>
#include <arrow/dataset/file_parquet.h>
#include <parquet/arrow/reader.h>
#include <parquet/arrow/schema.h>
#include <parquet/metadata.h>
#include <parquet/statistics.h>

#include <cmath>
#include <limits>
#include <set>

namespace covey::data::detail::io {

using arrow_expression = arrow::compute::Expression;

/// Appends the conditions that a row must all meet.
inline void add_conjuncts(const arrow_expression& filter, std::vector<arrow_expression>& conjuncts) {
    const arrow_expression::Call* call = filter.call();
    if (call != nullptr && (call->function_name == "and_kleene" || call->function_name == "and")) {
        for (const arrow_expression& argument : call->arguments) add_conjuncts(argument, conjuncts);
    } else {
        conjuncts.push_back(filter);
    }
}

/// Returns false only if no row that meets the guarantee meets the bound condition.
inline bool may_pass(const arrow_expression& condition, const arrow_expression& guarantee, const arrow::Schema& schema) {
    const arrow::Result<arrow_expression> bound = guarantee.Bind(schema);
    if (!bound.ok()) return true;
    const arrow::Result<arrow_expression> simplified = arrow::compute::SimplifyWithGuarantee(condition, *bound);
    return !simplified.ok() || simplified->IsSatisfiable();
}

/// Prunes whole files by their partition values.
class partition_pruner {
public:
    partition_pruner(const std::vector<arrow_expression>& conjuncts, schema_ptr partitions) : m_schema(std::move(partitions)) {
        for (const arrow_expression& conjunct : conjuncts) {
            arrow::Result<arrow_expression> bound = conjunct.Bind(*m_schema);
            if (bound.ok()) m_conditions.push_back(*std::move(bound));
        }
    }

    bool keeps(const input_file& file) const {
        if (m_conditions.empty()) return true;
        std::vector<arrow_expression> known;
        for (const auto& entry : file.partition_values) {
            const auto field = m_schema->GetFieldByName(entry.first);
            if (field == nullptr || is_uuid(*field->type())) continue;
            const arrow_expression column = arrow::compute::field_ref(entry.first);
            known.push_back(entry.second
                                ? arrow::compute::equal(column, arrow::compute::literal(partition_scalar(file, entry, field->type())))
                                : arrow::compute::is_null(column));
        }
        const arrow_expression guarantee = arrow::compute::and_(known);
        return std::ranges::all_of(m_conditions,
                                   [&](const arrow_expression& condition) { return may_pass(condition, guarantee, *m_schema); });
    }

private:
    schema_ptr m_schema;
    std::vector<arrow_expression> m_conditions;
};

/// Returns true if a condition only compares columns and constants other than NaN. Its result is then the same for a file's own numeric
/// type and for the wider type that the source may have; that of a division, for example, is not.
inline bool only_compares(const arrow_expression& condition) {
    static const std::set<std::string> functions{"equal",         "not_equal", "less",     "less_equal", "greater",
                                                 "greater_equal", "and",       "or",       "invert",     "and_kleene",
                                                 "or_kleene",     "is_null",   "is_valid", "is_nan",     "is_in"};
    if (const arrow::Datum* constant = condition.literal()) {
        // NaN is the only value that differs from a copy of itself.
        const auto array = constant->is_scalar() ? arrow::MakeArrayFromScalar(*constant->scalar(), 2) : arrow::Status::Invalid("array");
        return array.ok() && (*array)->RangeEquals(0, 1, 1, **array);
    }
    const arrow_expression::Call* call = condition.call();
    if (call == nullptr) return condition.field_ref() != nullptr && condition.field_ref()->IsName();
    return functions.contains(call->function_name) && std::ranges::all_of(call->arguments, only_compares);
}

/// Returns true if a bound condition looks up floating-point values in a set. That tells 0 from -0, which statistics do not.
inline bool looks_up_floats(const arrow_expression& condition) {
    const arrow_expression::Call* call = condition.call();
    if (call == nullptr) return false;
    if (call->function_name == "is_in" && arrow::is_floating(call->arguments.front().type()->id())) return true;
    return std::ranges::any_of(call->arguments, looks_up_floats);
}

/// Prunes the row groups of one Parquet file.
class row_group_pruner {
public:
    /// `own` has the file's columns by the table's names. `fixed` has the types that the row type, the table or the user gives to columns.
    row_group_pruner(const std::vector<arrow_expression>& conjuncts, const parquet::arrow::SchemaManifest& manifest, const input_file& file,
                     const arrow::Schema& own, const arrow::Schema& fixed) {
        arrow::FieldVector fields;
        for (std::size_t i = 0; i < manifest.schema_fields.size(); ++i) {
            const parquet::arrow::SchemaField& column = manifest.schema_fields[i];
            const type_ptr type = plain_type(column.field->type());
            const std::string& name = own.fields().at(i)->name();
            const int index = find_column(fixed, name);
            const type_ptr& final_type = index < 0 ? type : fixed.field(index)->type();
            const bool keeps_order = final_type->Equals(*type) || (arrow::is_numeric(type->id()) && arrow::is_numeric(final_type->id()));
            const bool from_path = std::ranges::any_of(file.partition_values, [&name](const auto& entry) {
                return arrow::internal::AsciiEqualsCaseInsensitive(entry.first, name);
            });
            const bool is_another = index >= 0 && fixed.field(index)->name() != name && own.GetFieldIndex(fixed.field(index)->name()) >= 0;
            if (is_another || !column.is_leaf() || !keeps_order || from_path || !has_usable_statistics(type->id())) continue;
            fields.push_back(arrow::field(index < 0 ? name : fixed.field(index)->name(), final_type));
            m_leaves.push_back(column.column_index);
        }
        m_schema = arrow::schema(std::move(fields));
        for (const arrow_expression& conjunct : conjuncts) {
            arrow::Result<arrow_expression> bound = conjunct.Bind(*m_schema);
            if (bound.ok() && only_compares(conjunct) && !looks_up_floats(*bound)) m_conditions.push_back(*std::move(bound));
        }
    }

    bool keeps(const parquet::RowGroupMetaData& group) const {
        for (const arrow_expression& condition : m_conditions) {
            // Each combination of the columns' cases is tested by itself.
            std::set<int> columns;
            for (const arrow::FieldRef& column : arrow::compute::FieldsInExpression(condition)) {
                columns.insert(m_schema->GetFieldIndex(*column.name()));
            }
            std::vector<arrow_expression> guarantees{arrow::compute::literal(true)};
            for (const int column : columns) {
                const std::vector<arrow_expression> alternatives = cases(group, column);
                if (alternatives.empty() || guarantees.size() * alternatives.size() > guarantees_max) continue;
                std::vector<arrow_expression> combined;
                for (const arrow_expression& earlier : guarantees) {
                    for (const arrow_expression& each : alternatives) combined.push_back(arrow::compute::and_(earlier, each));
                }
                guarantees = std::move(combined);
            }
            if (std::ranges::none_of(guarantees, [&](const arrow_expression& each) { return may_pass(condition, each, *m_schema); })) {
                return false;
            }
        }
        return true;
    }

    /// Returns `split::best`. Rounding to a double can make two values equal, but never reverses them.
    std::optional<double> best_of(const parquet::RowGroupMetaData& group, const ranking& order) const {
        const int column = m_schema->GetFieldIndex(order.column);
        if (column < 0) return std::nullopt;
        const type_ptr& type = m_schema->field(column)->type();
        const std::shared_ptr<parquet::Statistics> statistics = group.ColumnChunk(m_leaves[static_cast<std::size_t>(column)])->statistics();
        if ((!is_number(*type) && !is_instant(*type)) || statistics == nullptr || !statistics->HasMinMax()) return std::nullopt;
        const std::optional<bool> is_exact = order.is_descending ? statistics->is_max_value_exact() : statistics->is_min_value_exact();
        std::shared_ptr<arrow::Scalar> min;
        std::shared_ptr<arrow::Scalar> max;
        if (!is_exact.value_or(true) || !parquet::arrow::StatisticsAsScalars(*statistics, &min, &max).ok()) return std::nullopt;
        const bool is_float = arrow::is_floating(type->id());
        try {
            const array_ptr first =
                convert(repeat(order.is_descending ? *max : *min, 1), is_float ? arrow::float64() : type, lost_digits::refuse);
            const double value = is_float ? *first->data()->GetValues<double>(1) : static_cast<double>(exact_values(*first)[0]);
            if (std::isnan(value)) return std::nullopt;
            return order.is_descending ? value : -value;
        } catch (const data_error&) {
            return std::nullopt;  // reading the rows reports it
        }
    }

private:
    static constexpr std::size_t guarantees_max = 16;

    static bool has_usable_statistics(arrow::Type::type id) {
        return arrow::is_integer(id) || arrow::is_base_binary_like(id) || arrow::is_decimal(id) || id == arrow::Type::BOOL ||
               id == arrow::Type::FLOAT || id == arrow::Type::DOUBLE || id == arrow::Type::DATE32 || id == arrow::Type::TIMESTAMP;
    }

    /// Returns conditions of which each value of a column meets one: its range, null, and NaN, which statistics do not count.
    /// Returns none if nothing is known.
    std::vector<arrow_expression> cases(const parquet::RowGroupMetaData& group, int column) const {
        const arrow::Field& field = *m_schema->field(column);
        const std::shared_ptr<parquet::Statistics> statistics = group.ColumnChunk(m_leaves[static_cast<std::size_t>(column)])->statistics();
        if (statistics == nullptr) return {};
        const arrow_expression value = arrow::compute::field_ref(field.name());
        if (statistics->HasNullCount() && statistics->null_count() == group.num_rows()) return {arrow::compute::is_null(value)};
        if (!statistics->HasMinMax()) return {};
        std::optional<arrow_expression> range = arrow::dataset::ParquetFileFragment::EvaluateStatisticsAsExpression(field, *statistics);
        if (!range || range->call() == nullptr) return {};
        // Arrow returns `range or is_null` if there may be nulls.
        std::vector<arrow_expression> result{range->call()->function_name == "or_kleene" ? range->call()->arguments.front() : *range};
        if (!statistics->HasNullCount() || statistics->null_count() > 0) result.push_back(arrow::compute::is_null(value));
        if (arrow::is_floating(field.type()->id())) {
            const auto nan = value_of(arrow::MakeScalar(field.type(), std::numeric_limits<float>::quiet_NaN()));
            result.push_back(arrow::compute::equal(value, arrow::compute::literal(nan)));
        }
        return result;
    }

    schema_ptr m_schema;
    std::vector<int> m_leaves;  // of the schema's columns
    std::vector<arrow_expression> m_conditions;
};

}  // namespace covey::data::detail::io
