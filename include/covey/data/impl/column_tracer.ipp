// Follows the columns through a plan without reading a row or calling a user's function.
#pragma once

#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/types.hpp>

#include <algorithm>
#include <set>

namespace covey::data::detail {

/// Returns the columns that a step without a user's function yields. Throws data_error if it refuses these.
inline schema_ptr columns_after(const step::operation& what, const schema_ptr& schema, size_limits sizes) {
    const stop_token never;
    const std::unique_ptr<batch_operator> op = make_operator(what, sizes, &never);
    op->push(empty_batch(schema));
    batch rows = op->pull();
    if (rows == nullptr) {
        op->finish();
        rows = op->pull();
    }
    return rows == nullptr ? nullptr : rows->schema();
}

/// A null schema stands for the columns of a function that returns record batches, which are unknown.
class column_tracer {
public:
    using source_columns = function_ref<schema_ptr(const branch&)>;

    /// `typed_keys` are the Hive keys that have a stored or inferred type. `sources` gives the columns of files and of stored rows.
    column_tracer(const execution& run, std::vector<std::string> typed_keys, source_columns sources)
        : m_run(run), m_typed_keys(std::move(typed_keys)), m_sources(sources) {}

    /// Returns the columns of the next stage's output. Throws data_error if a step refuses its columns.
    schema_ptr next_stage() { return m_stages.emplace_back(follow(m_run.what.stages[m_stages.size()])); }

    /// Returns the number of places at which the plan may expect text, and gets another type. Throws data_error if a step is certain to
    /// refuse its columns.
    int count_doubts() && {
        while (m_stages.size() < m_run.what.stages.size()) next_stage();
        const schema_ptr existing = load_schema(m_run.appended_columns);
        if (existing == nullptr) return m_doubts;
        for (const auto& field : existing->fields()) {
            const type_ptr own = type_in(m_stages.back(), field->name());
            if (m_stages.back() == nullptr) meet_unknown(field->type(), {field->name()});
            if (own != nullptr && !own->Equals(*field->type())) ++m_doubts;
        }
        return m_doubts;
    }

private:
    static type_ptr type_in(const schema_ptr& schema, const std::string& name) {
        const int index = schema == nullptr ? -1 : find_column(*schema, name);
        return index < 0 ? nullptr : schema->field(index)->type();
    }
    static schema_ptr columns_of_rows(const column_type& row) {
        return row.children.empty() ? nullptr : load_schema(saved_schema(row, false));
    }

    /// A column of unknown type meets one of the type `known`, which may be null. Only text on both sides is beyond doubt.
    void meet_unknown(const type_ptr& known, const std::vector<std::string>& names) {
        const bool has_key = std::ranges::any_of(names, [this](const std::string& name) { return mentions(m_typed_keys, name); });
        if (has_key || (known != nullptr && !arrow::is_string(known->id()))) ++m_doubts;
    }

    /// Only a date is certain to give the folder's text back.
    void convert_to_text(const type_ptr& type) {
        if (type != nullptr && !arrow::is_string(type->id()) && type->id() != arrow::Type::DATE32) ++m_doubts;
    }

    void read_as(const column_type& row, const schema_ptr& schema) {
        for (const column_type& field : row.children) {
            if (field.kind != column_kind::string || schema == nullptr) continue;
            convert_to_text(row.is_scalar_row && schema->num_fields() == 1 ? schema->field(0)->type() : type_in(schema, field.name));
        }
    }

    void evaluate(const expression& formula, const schema_ptr& schema) {
        static const std::set<std::string_view> comparisons{"equal", "not_equal", "less", "less_equal", "greater", "greater_equal", "in"};
        const std::vector<term>& terms = formula.terms();
        for (std::size_t i = 2; i < terms.size(); ++i) {
            const auto* const second = std::get_if<std::string>(&terms[i - 1].value);
            if (terms[i].arity != 2 || terms[i - 2].what != term::kind::column || terms[i - 1].arity != 0 || second == nullptr) continue;
            const auto& function = std::get<std::string>(terms[i].value);
            const auto& first = std::get<std::string>(terms[i - 2].value);
            if (function == "cast" && arrow::is_string(type_named(*second, "the cast")->id())) convert_to_text(type_in(schema, first));
            if (schema == nullptr && terms[i - 1].what == term::kind::column && comparisons.contains(function))
                meet_unknown(nullptr, {first, *second});
        }
    }

    schema_ptr join(join_step how, const schema_ptr& left, const schema_ptr& right) {
        if (left != nullptr && right != nullptr) {
            how.left_schema = save_schema(left);
            how.right_schema = save_schema(right);
            return columns_after(how, left, m_run.layout.sizes);
        }
        for (std::size_t i = 0; i < how.left_keys.size(); ++i) {
            meet_unknown(left != nullptr ? type_in(left, how.left_keys[i]) : type_in(right, how.right_keys[i]),
                         {how.left_keys[i], how.right_keys[i]});
        }
        return how.has_pairs() ? nullptr : left;
    }

    schema_ptr follow(const step::operation& what, const schema_ptr& schema) {
        if (const auto* const function = std::get_if<function_step>(&what)) {
            read_as(function->input, schema);
            return function->is_filter ? schema : columns_of_rows(function->output);
        }
        if (const auto* const conform = std::get_if<conform_step>(&what)) {
            read_as(conform->type, schema);
            if (schema == nullptr) return columns_of_rows(conform->type);
        }
        if (const auto* const filter = std::get_if<filter_step>(&what)) evaluate(filter->condition, schema);
        if (const auto* const column = std::get_if<column_step>(&what)) evaluate(column->value, schema);
        const bool only_reorders = is_any_of<sort_step, top_step, group_step, permute_step, cluster_step>(what);
        return schema == nullptr || only_reorders ? schema : columns_after(what, schema, m_run.layout.sizes);
    }

    schema_ptr input_of(const branch& what) {
        if (std::holds_alternative<range_node>(what.input)) return columns_of_rows(row_type<std::int64_t>());
        if (const auto* const memory = std::get_if<memory_node>(&what.input)) return plain_schema(*memory->batches[0]->schema());
        const auto* const from = std::get_if<exchange>(&what.input);
        if (from == nullptr) return m_sources(what);
        if (from->stages.size() == 1) return m_stages[from->stages[0]];
        return join(std::get<join_step>(what.segments[0].steps[0].what), m_stages[from->stages[0]], m_stages[from->stages[1]]);
    }

    schema_ptr follow(const branch& what) {
        schema_ptr schema = input_of(what);
        for (const segment& part : what.segments) {
            if (part.pool) {
                read_as(part.pool->input, schema);
                schema = columns_of_rows(part.pool->output);
            }
            for (const step& each : part.steps) {
                if (!std::holds_alternative<join_step>(each.what)) schema = follow(each.what, schema);
            }
        }
        return schema;
    }

    schema_ptr follow(const stage_plan& what) {
        schema_ptr known;
        bool has_unknown = false;
        for (const branch& each : what.branches) {
            const schema_ptr schema = follow(each);
            if (schema != nullptr && known != nullptr) check_same_columns(*known, *schema);
            if (schema != nullptr) known = schema;
            has_unknown = has_unknown || schema == nullptr;
        }
        if (has_unknown && what.branches.size() > 1) {
            for (const std::string& name : known != nullptr ? known->field_names() : m_typed_keys)
                meet_unknown(type_in(known, name), {name});
        }
        return known;
    }

    const execution& m_run;
    std::vector<std::string> m_typed_keys;
    source_columns m_sources;
    std::vector<schema_ptr> m_stages;  // the columns of each one's output
    int m_doubts = 0;
};

}  // namespace covey::data::detail
