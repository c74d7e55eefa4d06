#pragma once

#include <covey/data/detail/kernels.hpp>

#include <arrow/array/util.h>
#include <arrow/compute/cast.h>
#include <arrow/compute/expression.h>
#include <arrow/scalar.h>
#include <arrow/type_traits.h>
#include <arrow/util/string.h>

#include <algorithm>
#include <utility>

namespace covey::data::detail {

// ---- expressions

inline arrow::compute::Expression arrow_literal(const term::value_type& value) {
    const auto convert = []<class T>(const T& each) {
        if constexpr (std::same_as<T, term::time_value>) {
            return arrow::compute::literal(
                std::make_shared<arrow::TimestampScalar>(each.time_since_epoch().count(), arrow::TimeUnit::MICRO));
        } else {
            return arrow::compute::literal(each);
        }
    };
    return std::visit(convert, value);
}

/// Converts a constant to the type of the date, time or uint64 column that it is combined with, if that is exact.
inline void match_column(arrow::compute::Expression& constant, const arrow::compute::Expression& column, const arrow::Schema& schema) {
    if (constant.literal() == nullptr || column.field_ref() == nullptr) return;
    const std::shared_ptr<arrow::Field> field = schema.GetFieldByName(*column.field_ref()->name());
    const arrow::Type::type given = constant.literal()->type()->id();
    if (field != nullptr && field->type()->id() == arrow::Type::UINT64 && given == arrow::Type::INT64) {
        constant = arrow::compute::literal(arrow::compute::Cast(*constant.literal(), field->type()).ValueOr(*constant.literal()));
    }
    if (field == nullptr || !arrow::is_temporal(field->type()->id()) || (given != arrow::Type::STRING && given != arrow::Type::TIMESTAMP))
        return;

    arrow::Datum value = *constant.literal();
    if (given == arrow::Type::STRING) {
        const arrow::Result<arrow::Datum> direct = arrow::compute::Cast(value, field->type());
        value =
            direct.ok() ? *direct : value_of(arrow::compute::Cast(value, arrow::timestamp(arrow::TimeUnit::MICRO)), "not a date or time");
    }
    if (field->type()->id() == arrow::Type::TIMESTAMP && value.type()->id() == arrow::Type::TIMESTAMP) {
        const auto unit = static_cast<const arrow::TimestampType&>(*value.type()).unit();
        value = value_of(
            arrow::compute::Cast(value, arrow::timestamp(unit, static_cast<const arrow::TimestampType&>(*field->type()).timezone())));
    }
    const arrow::Result<arrow::Datum> narrowed = arrow::compute::Cast(value, field->type());
    const arrow::Result<arrow::Datum> widened = narrowed.ok() ? arrow::compute::Cast(*narrowed, value.type()) : narrowed;
    constant = arrow::compute::literal(widened.ok() && widened->Equals(value) ? *narrowed : value);
}

/// Columns that the schema lacks keep their names.
inline arrow::compute::Expression to_arrow(const expression& formula, const arrow::Schema& schema) {
    std::vector<arrow::compute::Expression> stack;
    for (const term& each : formula.terms()) {
        if (each.what == term::kind::literal) {
            stack.push_back(arrow_literal(each.value));
            continue;
        }
        const auto& name = std::get<std::string>(each.value);
        if (each.what == term::kind::column) {
            const int index = find_column(schema, name);
            stack.push_back(arrow::compute::field_ref(index < 0 ? name : schema.field(index)->name()));
            continue;
        }
        std::vector<arrow::compute::Expression> arguments(stack.end() - each.arity, stack.end());
        stack.resize(stack.size() - each.arity);
        if (arguments.size() == 2) {
            match_column(arguments[0], arguments[1], schema);
            match_column(arguments[1], arguments[0], schema);
        }
        stack.push_back(arrow::compute::call(name, std::move(arguments)));
    }
    return stack.back();
}

class evaluator {
public:
    explicit evaluator(expression formula) : m_formula(std::move(formula)), m_context("cannot evaluate " + m_formula.text()) {}

    array_ptr operator()(const batch& rows) {
        if (m_schema == nullptr || !m_schema->Equals(*rows->schema())) {
            for (const std::string& name : m_formula.columns()) column_index(*rows->schema(), name);
            m_bound = value_of(to_arrow(m_formula, *rows->schema()).Bind(*rows->schema()), m_context);
            m_schema = rows->schema();
        }
        const arrow::Datum values = value_of(arrow::compute::ExecuteScalarExpression(m_bound, arrow::compute::ExecBatch(*rows)), m_context);
        return values.is_scalar() ? value_of(arrow::MakeArrayFromScalar(*values.scalar(), rows->num_rows())) : values.make_array();
    }

    const std::string& context() const noexcept { return m_context; }

private:
    expression m_formula;
    std::string m_context;
    schema_ptr m_schema;
    arrow::compute::Expression m_bound;
};

COVEY_INLINE inspection inspect_with_filter(const source& from, const listing& files, std::int64_t split_bytes,
                                            const std::optional<expression>& filter) {
    if (!filter) return inspect_files(from, files, split_bytes, nullptr);
    initialize_arrow();
    schema_ptr schema = arrow::schema(arrow::FieldVector{});
    if (files.format == file_format::parquet && !files.files.empty()) {
        const inspection first =
            inspect_files(from, {files.format, {files.files[0]}, files.schema, files.partition_schema}, split_bytes, nullptr);
        if (!first.schemas.empty()) schema = load_schema(first.schemas[0].second);
    }
    const arrow::compute::Expression converted = to_arrow(*filter, *schema);
    return inspect_files(from, files, split_bytes, &converted);
}

// ---- operators that map one batch to another

template <class Transform>
class transformer final : public batch_operator {
public:
    explicit transformer(Transform transform) : m_transform(std::move(transform)) {}
    void push(batch rows) override { m_output = m_transform(rows); }
    batch pull() override { return std::exchange(m_output, nullptr); }

private:
    Transform m_transform;
    batch m_output;
};

template <class Transform>
std::unique_ptr<batch_operator> transforming(Transform transform) {
    return std::make_unique<transformer<Transform>>(std::move(transform));
}

inline batch select_columns(const batch& rows, const select_step& how) {
    std::vector<int> indices;
    if (how.is_lenient) {
        for (int i = 0; i < rows->num_columns(); ++i) {
            const auto matches = [&](const std::string& name) {
                return arrow::internal::AsciiEqualsCaseInsensitive(name, rows->column_name(i));
            };
            if (std::any_of(how.columns.begin(), how.columns.end(), matches)) indices.push_back(i);
        }
    } else {
        for (const std::string& name : how.columns) indices.push_back(column_index(*rows->schema(), name));
    }
    const batch selected = value_of(rows->SelectColumns(indices));
    return how.is_lenient ? selected : value_of(selected->RenameColumns(how.columns));
}

/// Its first batches are small and then grow, so that a limit or a consumer need not wait for many calls of a slow function.
class function_runner final : public batch_operator {
public:
    function_runner(const function_step& how, size_limits sizes, const stop_token* stop)
        : m_function(how.make(how.state)), m_limits{1, sizes.batch_bytes()}, m_stop(stop) {}

    void push(batch rows) override {
        batch& to = rows->num_rows() == 0 ? m_empty : m_input;
        to = std::move(rows);
        m_offset = 0;
    }
    void finish() override {
        m_offset = 0;
        if (!m_has_output) m_input = std::exchange(m_empty, nullptr);
    }
    batch pull() override {
        for (m_limits.stop = *m_stop; m_input != nullptr; m_limits.throw_if_stopped()) {
            const batch output = m_function->apply(m_input, m_offset, m_limits);
            m_limits.rows_max = std::min(4 * m_limits.rows_max, batch_rows_max);
            if (m_offset >= m_input->num_rows()) m_input = nullptr;
            if (output == nullptr) continue;
            check(output->Validate(), "a function has returned an invalid batch");
            m_has_output = true;
            return plain_batch(output);
        }
        return nullptr;
    }

private:
    std::unique_ptr<batch_function> m_function;
    apply_limits m_limits;
    const stop_token* m_stop;
    batch m_input;
    std::int64_t m_offset = 0;
    batch m_empty;  // goes through the function only if nothing else has shown the result's columns
    bool m_has_output = false;
};

struct operator_factory {
    using result = std::unique_ptr<batch_operator>;

    result operator()(const function_step& how) const { return std::make_unique<function_runner>(how, sizes, stop); }
    result operator()(const filter_step& how) const {
        return transforming([condition = evaluator(how.condition)](const batch& rows) mutable {
            const array_ptr keep = condition(rows);
            if (keep->type_id() != arrow::Type::BOOL) throw data_error(condition.context() + ": a filter must be true or false");
            if (rows->num_columns() == 0) return rows->Slice(0, static_cast<const arrow::BooleanArray&>(*keep).true_count());
            return value_of(arrow::compute::Filter(rows, keep)).record_batch();
        });
    }
    result operator()(const column_step& how) const {
        return transforming([name = how.name, formula = evaluator(how.value)](const batch& rows) mutable {
            const array_ptr values = formula(rows);
            const int index = find_column(*rows->schema(), name);
            const auto field = arrow::field(name, values->type());
            return plain_batch(
                value_of(index < 0 ? rows->AddColumn(rows->num_columns(), field, values) : rows->SetColumn(index, field, values)));
        });
    }
    result operator()(const select_step& how) const {
        return transforming([how](const batch& rows) { return select_columns(rows, how); });
    }
    result operator()(const conform_step& how) const {
        return transforming([how](const batch& rows) { return conform(rows, how.type); });
    }
    result operator()(const aggregate_step& how) const { return make_aggregator(how, sizes); }
    result operator()(const sort_step& how) const { return make_sorter(how, sizes); }
    result operator()(const permute_step& how) const { return make_permuter(how, sizes); }
    result operator()(const join_step& how) const { return make_joiner(how, sizes); }

    size_limits sizes;
    const stop_token* stop;
};

COVEY_INLINE std::unique_ptr<batch_operator> make_operator(const step::operation& what, size_limits sizes, const stop_token* stop) {
    initialize_arrow();
    return std::visit(operator_factory{sizes, stop}, what);
}

}  // namespace covey::data::detail
