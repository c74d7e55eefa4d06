#pragma once

#include <covey/data/detail/formula.hpp>
#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/row_errors.hpp>
#include <covey/data/impl/compute/aggregate.ipp>
#include <covey/data/impl/compute/join.ipp>
#include <covey/data/impl/compute/permute.ipp>
#include <covey/data/impl/compute/pick.ipp>

#include <arrow/compute/expression.h>

#include <algorithm>
#include <numeric>
#include <thread>
#include <utility>

namespace covey::data::detail {

// ---- expressions

class evaluator {
public:
    explicit evaluator(expression given) : m_given(std::move(given)) {}

    array_ptr operator()(const batch& rows) {
        return bound_to(rows->schema(), [&] { return evaluate(m_bound, *rows); });
    }

    batch filter(const batch& rows, array_ptr& kept, bool may_keep_all) {
        return bound_to(rows->schema(), [&] {
            if (m_bound.type->id() == arrow::Type::NA) return rows->Slice(0, 0);
            if (m_bound.type->id() != arrow::Type::BOOL) throw data_error("a filter must be true or false");
            return matching_rows(m_bound, rows, &kept, may_keep_all);
        });
    }

private:
    template <class Work>
    std::invoke_result_t<Work> bound_to(const schema_ptr& schema, Work work) {
        constexpr std::size_t length_max = 1000;
        try {
            if (m_schema == nullptr || !m_schema->Equals(*schema)) {
                m_bound = bind_expression(m_given, *schema);
                m_schema = schema;
            }
            return work();
        } catch (const data_error& error) {
            throw data_error("cannot evaluate " + m_given.text().substr(0, length_max) + ": " + error.what());
        }
    }

    expression m_given;
    schema_ptr m_schema;
    formula m_bound;
};

COVEY_INLINE bool has_columns_of(const arrow::Schema& schema, const expression& condition) {
    return std::ranges::all_of(condition.columns(), [&schema](const std::string& name) { return schema.GetFieldIndex(name) >= 0; });
}

/// Returns true for a condition on columns of exactly their names that no row can make fail.
inline bool is_harmless(const expression& condition, const arrow::Schema& schema) {
    if (!has_columns_of(schema, condition)) return false;
    try {
        const formula bound = bind_expression(condition, schema);
        return !bound.can_fail && bound.type->id() == arrow::Type::BOOL;
    } catch (const data_error&) {
        return false;  // if it is a mistake, the later filter reports it
    }
}

/// Returns the operands of `&&` that are harmless.
inline std::optional<expression> harmless_part(const expression& condition, const arrow::Schema& schema) {
    std::optional<expression> found;
    for (const expression& each : conjuncts_of(condition)) {
        if (is_harmless(each, schema)) found = found ? *found && each : each;
    }
    return found;
}

COVEY_INLINE schema_ptr known_columns(const source& from, const listing& files) {
    if (!from.row_schema.empty() || !files.schema.empty()) return source_schema(from, files, {});
    return files.partition_schema.empty() ? arrow::schema(arrow::FieldVector{}) : load_schema(files.partition_schema);
}

COVEY_INLINE inspection inspect_with_filter(const source& from, const listing& files, std::int64_t split_bytes,
                                            const std::optional<expression>& filter, const std::optional<ranking>& order) {
    std::optional<arrow::compute::Expression> condition;
    if (filter) condition = pruning_condition(*filter, *known_columns(from, files));
    return inspect_files(from, files, split_bytes, condition ? &*condition : nullptr, order);
}

COVEY_INLINE bool can_prune(const expression& filter, const schema_ptr& schema) { return pruning_condition(filter, *schema).has_value(); }

// ---- operators that map one batch to another

class transformer final : public batch_operator {
public:
    explicit transformer(std::function<batch(const batch&)> transform) : m_transform(std::move(transform)) {}
    void push(batch rows) override { m_output = m_transform(rows); }
    batch pull() override { return std::exchange(m_output, nullptr); }
    std::optional<std::int64_t> origin_of(std::int64_t row) override { return row; }

private:
    std::function<batch(const batch&)> m_transform;
    batch m_output;
};

std::unique_ptr<batch_operator> transforming(auto transform, const auto& how) {
    return std::make_unique<transformer>([transform, how](const batch& rows) { return transform(rows, how); });
}

class row_selector final : public batch_operator {
public:
    explicit row_selector(filter_step how) : m_how(std::move(how)) {}

    void push(batch rows) override {
        if (std::exchange(m_is_first, false)) {
            const std::optional<expression> applied = m_how.is_early ? harmless_part(m_how.condition, *rows->schema()) : m_how.condition;
            if (applied) m_condition.emplace(*applied);
        }
        m_output = m_condition ? m_condition->filter(rows, m_kept, m_how.is_early) : std::move(rows);
    }
    batch pull() override { return std::exchange(m_output, nullptr); }
    std::optional<std::int64_t> origin_of(std::int64_t row) override {
        return m_kept == nullptr ? row : static_cast<const arrow::UInt32Array&>(*m_kept).Value(row);
    }

private:
    filter_step m_how;
    bool m_is_first = true;
    std::optional<evaluator> m_condition;
    batch m_output;
    array_ptr m_kept;  // null: all rows
};

inline batch select_columns(const batch& rows, const select_step& how) {
    if (how.is_lenient) return value_of(rows->SelectColumns(columns_named(*rows->schema(), how.columns)));
    const auto indices = vector_of(how.columns, [&rows](const std::string& name) { return column_index(*rows->schema(), name); });
    return value_of(value_of(rows->SelectColumns(indices))->RenameColumns(how.columns));
}

inline batch drop_columns(const batch& rows, const drop_step& how) {
    std::vector<int> kept(static_cast<std::size_t>(rows->num_columns()));
    std::iota(kept.begin(), kept.end(), 0);
    for (const std::string& name : how.columns) std::erase(kept, column_index(*rows->schema(), name));
    return value_of(rows->SelectColumns(kept));
}

inline batch rename_column(const batch& rows, const rename_step& how) {
    const int index = column_index(*rows->schema(), how.from);
    const int taken = rows->schema()->GetFieldIndex(how.to);
    if (taken >= 0 && taken != index)
        throw data_error("cannot rename \"" + how.from + "\": there is a column \"" + how.to + "\"; drop it first");
    return value_of(rows->SetColumn(index, rows->schema()->field(index)->WithName(how.to), rows->column(index)));
}

/// A new column may be much wider than the input, so it computes as many rows at a time as the last result suggests.
class column_maker final : public batch_operator {
public:
    column_maker(const column_step& how, size_limits sizes)
        : m_name(how.name), m_value(how.value), m_sizes(sizes), m_step(std::max<std::int64_t>(sizes.batch_bytes() >> 10, 64)) {}

    void push(batch rows) override {
        m_input = std::move(rows);
        m_offset = 0;
    }
    batch pull() override {
        if (m_input == nullptr) return nullptr;
        const batch rows = slice_rows(m_input, m_offset, m_step);
        m_first = std::exchange(m_offset, m_offset + rows->num_rows());
        if (m_offset == m_input->num_rows()) m_input = nullptr;
        const array_ptr values = m_value(rows);
        const int index = find_column(*rows->schema(), m_name);
        const auto field = arrow::field(m_name, values->type());
        batch output =
            plain_batch(value_of(index < 0 ? rows->AddColumn(rows->num_columns(), field, values) : rows->SetColumn(index, field, values)));
        if (rows->num_rows() != 0) m_step = std::min(rows_in(2 * m_sizes.batch_bytes(), *output), 2 * m_step);
        return output;
    }
    std::optional<std::int64_t> origin_of(std::int64_t row) override { return m_first + row; }

private:
    std::string m_name;
    evaluator m_value;
    size_limits m_sizes;
    std::int64_t m_step;
    batch m_input;
    std::int64_t m_offset = 0;
    std::int64_t m_first = 0;  // of the last output
};

/// Its first batches are small and then grow, so that a limit or a consumer need not wait for many calls of a slow function.
class function_runner final : public batch_operator, row_tracker {
public:
    function_runner(const function_step& how, size_limits sizes, const stop_token* stop)
        : m_function(how.make(how.state)), m_limits{1, sizes.batch_bytes(), {}, this}, m_stop(stop), m_policy(how.on_error) {}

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
            origins.clear();
            const std::int64_t good_before = m_offset - m_outcomes.skipped;
            const batch output = m_function->apply(m_input, m_offset, m_limits);
            m_outcomes.passed += m_offset - m_outcomes.skipped - good_before;
            m_limits.rows_max = std::min(4 * m_limits.rows_max, batch_rows_max);
            if (m_offset >= m_input->num_rows()) m_input = nullptr;
            if (output == nullptr) continue;
            check(output->Validate(), "a function has returned an invalid batch");
            m_has_output = true;
            return plain_batch(output);
        }
        return nullptr;
    }

    std::optional<std::int64_t> origin_of(std::int64_t row) override {
        return origins.empty() ? -1 : origins.at(static_cast<std::size_t>(row));
    }
    void use_origins(input_origins* of_input) override { m_origins = of_input; }
    row_outcomes take_outcomes() override { return std::exchange(m_outcomes, {}); }

private:
    /// The pause holds the worker, as the function itself does.
    bool tries_again(std::int32_t earlier_retries) override {
        constexpr duration step = std::chrono::milliseconds(20);
        if (earlier_retries >= m_policy.retries || !is_worth_retrying()) return false;
        for (duration left = m_policy.pause_before(earlier_retries); left > duration::zero(); left -= step) {
            std::this_thread::sleep_for(std::min(left, step));
            m_limits.throw_if_stopped();
        }
        return true;
    }

    void on_error(std::int64_t row, std::int64_t count) override {
        std::string cause = cause_of_row_error();
        if (count == 0 || m_origins == nullptr) throw;
        if (m_policy.skips && count > 1) return;
        bad_record place = m_origins->place_of(row);
        if (place.file.empty()) place = stated_place(*m_input, row);
        if (!m_policy.skips) rethrow_at(place, count);
        place.cause = std::move(cause);
        ++m_outcomes.skipped;
        if (m_skipped_rows++ == m_policy.skipped_max) throw_too_many_errors(std::move(place), m_policy.skipped_max);
        m_origins->list_failed(hash_row(m_input, row), std::move(place), m_input->Slice(row, 1));
    }

    std::unique_ptr<batch_function> m_function;
    apply_limits m_limits;
    const stop_token* m_stop;
    error_policy m_policy;
    row_outcomes m_outcomes;
    std::int64_t m_skipped_rows = 0;
    input_origins* m_origins = nullptr;
    batch m_input;
    std::int64_t m_offset = 0;
    batch m_empty;  // goes through the function only if nothing else has shown the result's columns
    bool m_has_output = false;
};

struct operator_factory {
    using result = std::unique_ptr<batch_operator>;

    result operator()(const function_step& how) const { return std::make_unique<function_runner>(how, sizes, stop); }
    result operator()(const filter_step& how) const { return std::make_unique<row_selector>(how); }
    result operator()(const column_step& how) const { return std::make_unique<column_maker>(how, sizes); }
    result operator()(const select_step& how) const { return transforming(select_columns, how); }
    result operator()(const drop_step& how) const { return transforming(drop_columns, how); }
    result operator()(const rename_step& how) const { return transforming(rename_column, how); }
    result operator()(const conform_step& how) const { return transforming(conform, how.type); }
    result operator()(const top_step& how) const { return std::make_unique<top_keeper>(how, sizes); }
    result operator()(const group_step& how) const { return std::make_unique<group_splitter>(how); }
    result operator()(const aggregate_step& how) const {
        if (how.part == aggregate_step::phase::expand) return std::make_unique<expander>(how);
        return std::make_unique<aggregator>(how, sizes);
    }
    result operator()(const sort_step& how) const { return make_sorter(how, sizes); }
    result operator()(const permute_step& how) const { return make_permuter(how, sizes); }
    result operator()(const cluster_step& how) const { return std::make_unique<clusterer>(how, sizes); }
    result operator()(const explode_step& how) const { return std::make_unique<exploder>(how, sizes); }
    result operator()(const pick_step& how) const { return std::make_unique<picker>(how); }
    result operator()(const join_step& how) const { return std::make_unique<joiner>(how, sizes); }

    size_limits sizes;
    const stop_token* stop;
};

COVEY_INLINE std::unique_ptr<batch_operator> make_operator(const step::operation& what, size_limits sizes, const stop_token* stop) {
    initialize_arrow();
    return std::visit(operator_factory{sizes, stop}, what);
}

}  // namespace covey::data::detail
