// Computes bound expressions, and translates them for pruning.
#pragma once

#include <covey/data/detail/formula.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/array/util.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/compute/expression.h>
#include <arrow/compute/function.h>
#include <arrow/compute/registry.h>
#include <arrow/util/bitmap_reader.h>

#include <bit>
#include <iterator>
#include <numeric>

namespace covey::data::detail {

/// Some rows of a batch.
struct row_selection {
    const arrow::RecordBatch* rows = nullptr;
    std::int64_t length = 0;
    array_ptr indices{};  ///< null: all rows
};

inline array_ptr as_array(const arrow::Datum& values, std::int64_t length) {
    return values.is_scalar() ? repeat(*values.scalar(), length) : values.make_array();
}

/// Arrow's messages for these two failures name no remedy.
inline void check_call(const arrow::Status& status, const formula& call) {
    if (status.ok()) return;
    if (status.message() == "overflow" && call.type != nullptr) {
        throw data_error("overflow of " + call.type->ToString() + "; cast an operand to a wider type");
    }
    if (status.IsNotImplemented() && status.message().find("no kernel") != std::string::npos) {
        std::string types;
        for (const formula& each : call.arguments) types += (types.empty() ? "" : " and ") + each.type->ToString();
        throw data_error("the operation is not defined for " + types + "; cast an operand, or use another function");
    }
    check(status);
}

inline arrow::Datum apply_call(const formula& call, std::vector<arrow::Datum> arguments, std::int64_t length) {
    if (call.kernel) return call.kernel(vector_of(arguments, [length](const arrow::Datum& each) { return as_array(each, length); }));
    // With constants alone, Arrow would compute one row even if there is none.
    if (!arguments.empty() && std::ranges::all_of(arguments, &arrow::Datum::is_scalar)) arguments[0] = as_array(arguments[0], length);
    bool has_uuid = false;
    for (arrow::Datum& each : arguments) {
        if (!is_uuid(*each.type())) continue;
        each = storage_of(as_array(each, length));
        has_uuid = true;
    }
    arrow::Result<arrow::Datum> outcome =
        arrow::compute::CallFunction(call.function, arrow::compute::ExecBatch(std::move(arguments), length), call.options.get());
    check_call(outcome.status(), call);
    arrow::Datum result = std::move(outcome).ValueUnsafe();
    if (has_uuid && result.type()->Equals(*storage_type(uuid_type()))) return from_storage(as_array(result, length), uuid_type());
    return result;
}

inline arrow::Datum compute(const formula& bound, const row_selection& from);

/// The result is arbitrary in the rows that are not wanted, and those cannot make it fail.
template <class Wanted>
arrow::Datum compute_where(const formula& bound, const row_selection& from, Wanted is_wanted) {
    if (!bound.can_fail) return compute(bound, from);
    std::vector<std::uint32_t> wanted;
    std::vector<std::uint32_t> ranks(static_cast<std::size_t>(from.length));
    for (std::uint32_t row = 0; row < ranks.size(); ++row) {
        if (!is_wanted(row)) continue;
        ranks[row] = static_cast<std::uint32_t>(wanted.size());
        wanted.push_back(row);
    }
    if (wanted.size() == ranks.size()) return compute(bound, from);
    if (wanted.empty()) return value_of(arrow::MakeArrayOfNull(bound.type, from.length));
    row_selection some{from.rows, std::ssize(wanted), make_indices(std::move(wanted))};
    if (from.indices != nullptr) some.indices = value_of(arrow::compute::Take(*from.indices, *some.indices));
    return value_of(arrow::compute::Take(*as_array(compute(bound, some), some.length), *make_indices(std::move(ranks))));
}

inline arrow::Datum compute_guarded(const formula& call, const row_selection& from) {
    const array_ptr guard = as_array(compute(call.arguments[0], from), from.length);
    const auto is = [&guard](std::int64_t row, bool value) { return static_cast<const arrow::BooleanArray&>(*guard)[row] == value; };
    std::vector<arrow::Datum> arguments{guard};
    for (std::size_t i = 1; i < call.arguments.size(); ++i) {
        if (call.function == "coalesce") {
            arguments.push_back(compute_where(call.arguments[i], from, [&](std::int64_t row) { return guard->IsNull(row); }));
        } else if (call.function == "if_else") {
            arguments.push_back(compute_where(call.arguments[i], from, [&](std::int64_t row) { return is(row, i == 1); }));
        } else {
            const bool decisive = call.function == "or_kleene";
            arguments.push_back(compute_where(call.arguments[i], from, [&](std::int64_t row) { return !is(row, decisive); }));
        }
    }
    return apply_call(call, std::move(arguments), from.length);
}

inline arrow::Datum compute(const formula& bound, const row_selection& from) {
    if (bound.what == formula::kind::constant) return bound.value;
    if (bound.what == formula::kind::guarded) return compute_guarded(bound, from);
    if (bound.what == formula::kind::column) {
        const array_ptr values = from.rows->column(bound.column);
        return from.indices == nullptr ? values : take_values(values, *from.indices);
    }
    return apply_call(bound, vector_of(bound.arguments, [&from](const formula& each) { return compute(each, from); }), from.length);
}

COVEY_INLINE array_ptr evaluate(const formula& bound, const arrow::RecordBatch& rows) {
    if (rows.num_rows() == 0) return empty_array(bound.type);
    return as_array(compute(bound, {&rows, rows.num_rows()}), rows.num_rows());
}

// ---- filters

/// Keeps those of the ascending positions whose rows meet the condition. Each operand of `&&` sees only the rows that are left.
inline void keep_matches(const formula& condition, const arrow::RecordBatch& rows, std::vector<std::uint32_t>& kept) {
    if (kept.empty()) return;
    if (condition.function == "and_kleene") {
        for (const formula& each : condition.arguments) keep_matches(each, rows, kept);
        return;
    }
    if (condition.function == "or_kleene" && !condition.can_fail && condition.arguments[1].function == "and_kleene") {
        std::vector<std::uint32_t> left = kept;
        std::vector<std::uint32_t> right = std::exchange(kept, {});
        keep_matches(condition.arguments[0], rows, left);
        keep_matches(condition.arguments[1], rows, right);
        std::ranges::set_union(left, right, std::back_inserter(kept));
        return;
    }
    row_selection some{&rows, std::ssize(kept)};
    if (some.length < rows.num_rows()) some.indices = std::make_shared<arrow::UInt32Array>(some.length, arrow::Buffer::Wrap(kept));
    const array_ptr results = as_array(compute(condition, some), some.length);
    const auto* const values = results->data()->GetValues<std::uint8_t>(1, 0);
    const std::uint8_t* const valid = results->null_count() != 0 ? results->null_bitmap_data() : values;
    arrow::internal::BitmapUInt64Reader value_words(values, results->offset(), some.length);
    arrow::internal::BitmapUInt64Reader valid_words(valid, results->offset(), some.length);
    std::size_t count = 0;
    for (std::size_t first = 0; first < kept.size(); first += 64) {
        std::uint64_t word = value_words.NextWord() & valid_words.NextWord();
        if (kept.size() - first < 64) word &= (std::uint64_t{1} << (kept.size() - first)) - 1;
        for (; word != 0; word &= word - 1) kept[count++] = kept[first + static_cast<std::size_t>(std::countr_zero(word))];
    }
    kept.resize(count);
}

COVEY_INLINE batch matching_rows(const formula& condition, const batch& rows, array_ptr* indices, bool may_keep_all) {
    constexpr std::int64_t large_rows = 1024;
    std::vector<std::uint32_t> kept(static_cast<std::size_t>(rows->num_rows()));
    std::iota(kept.begin(), kept.end(), 0U);
    keep_matches(condition, *rows, kept);
    const std::int64_t tolerated = may_keep_all && rows->num_rows() >= large_rows ? rows->num_rows() / 8 : 0;
    const array_ptr some = rows->num_rows() - std::ssize(kept) <= tolerated ? nullptr : make_indices(std::move(kept));
    if (indices != nullptr) *indices = some;
    return some == nullptr ? rows : take_rows(rows, some);
}

// ---- pruning

inline bool has_exact_kernel(const std::string& function, const std::vector<formula>& arguments) {
    const auto types = vector_of(arguments, [](const formula& each) { return arrow::TypeHolder(each.type); });
    return value_of(arrow::compute::GetFunctionRegistry()->GetFunction(function))->DispatchExact(types).ok();
}

/// Returns nothing if Arrow lacks one of the functions, or would convert an argument by its own rules.
inline std::optional<arrow::compute::Expression> to_arrow(const formula& bound, const arrow::Schema& schema) {
    if (bound.what == formula::kind::constant) return arrow::compute::literal(bound.value);
    if (bound.what == formula::kind::column) return arrow::compute::field_ref(schema.field(bound.column)->name());
    if (bound.function.empty() || bound.arguments.empty()) return std::nullopt;
    if (bound.function != "cast" && !has_exact_kernel(bound.function, bound.arguments)) return std::nullopt;
    std::vector<arrow::compute::Expression> arguments;
    for (const formula& each : bound.arguments) {
        std::optional<arrow::compute::Expression> argument = to_arrow(each, schema);
        if (!argument) return std::nullopt;
        arguments.push_back(*std::move(argument));
    }
    return arrow::compute::call(bound.function, std::move(arguments), bound.options);
}

COVEY_INLINE std::optional<arrow::compute::Expression> pruning_condition(const expression& filter, const arrow::Schema& schema) {
    std::vector<arrow::compute::Expression> conditions;
    for (const expression& each : conjuncts_of(filter)) {
        try {
            const formula bound = bind_expression(each, schema);
            std::optional<arrow::compute::Expression> condition = to_arrow(bound, schema);
            if (condition && bound.type->id() == arrow::Type::BOOL) conditions.push_back(*std::move(condition));
        } catch (const data_error&) {
            continue;  // if it is a mistake, the filter reports it
        }
    }
    if (conditions.empty()) return std::nullopt;
    return arrow::compute::and_(conditions);
}

}  // namespace covey::data::detail
