// Expressions that are bound to columns. Every operand has been converted by covey's type rules, so Arrow never chooses a conversion.
#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/expression.hpp>

#include <arrow/compute/function_options.h>
#include <arrow/scalar.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::data::detail {

struct formula {
    enum class kind : std::uint8_t {
        column,
        constant,
        call,    ///< of `kernel`, or else of Arrow's `function`
        guarded  ///< a call whose first argument decides which rows the others are computed for
    };

    kind what = kind::constant;
    type_ptr type{};
    int column = -1;
    std::shared_ptr<arrow::Scalar> value{};
    bool is_literal = false;  ///< a constant without a type of its own, which adapts to the other operand
    bool is_days = false;     ///< a duration that keeps a date a date
    int nanoseconds = 0;      ///< of a time literal, beyond the microseconds in `value`

    std::string function{};  ///< if there is a kernel too, this gives the same result or fails
    std::shared_ptr<arrow::compute::FunctionOptions> options{};
    std::function<array_ptr(const arrow::ArrayVector&)> kernel{};
    std::vector<formula> arguments{};
    bool can_fail = false;  ///< for some values of the columns
};

/// Throws data_error for an unknown column, or for types that do not go together.
formula bind_expression(const expression& given, const arrow::Schema& schema);
/// The rows have the schema that the formula is bound to.
array_ptr evaluate(const formula& bound, const arrow::RecordBatch& rows);
/// Returns the rows for which a formula of the type bool is true. `indices` gets their positions, or null if it is all of them.
/// With `may_keep_all`, it does not copy a large batch to drop a few rows.
batch matching_rows(const formula& condition, const batch& rows, array_ptr* indices = nullptr, bool may_keep_all = false);

/// Returns a condition for skipping input, which every row meets that passes the filter. It leaves out what the schema cannot decide.
std::optional<arrow::compute::Expression> pruning_condition(const expression& filter, const arrow::Schema& schema);

// ---- key sets

/// `key_set_function(column, key_set_of(keys))` is true for each of the keys, and false for null and for most other values. @{
inline constexpr std::string_view key_set_function = "(may be a join key)";
inline bool suits_key_set(const arrow::DataType& type) noexcept {
    return type.id() == arrow::Type::INT32 || type.id() == arrow::Type::INT64;
}
expression key_set_of(const arrow::ArrayVector& keys, std::int64_t bytes_max);
array_ptr in_key_set(const array_ptr& keys, std::string_view set);
/// @}

// ---- kernels that Arrow lacks, or that lose digits there

/// `symbol` is one of + - * %. The operands are integers or decimals, and `type` is a decimal that has the digits after the point.
array_ptr decimal_arithmetic(char symbol, const arrow::ArrayVector& operands, const type_ptr& type);
/// Returns -1, 0 or 1 for each row. Both operands are exact numbers, or both are times.
array_ptr compare_exactly(const arrow::ArrayVector& operands);
array_ptr float_remainder(const arrow::ArrayVector& operands);
array_ptr round_doubles(const array_ptr& values, int digits);
/// Takes dates or timestamps without a zone, and int64 counts. @{
array_ptr add_days(const arrow::ArrayVector& operands);
array_ptr add_months(const arrow::ArrayVector& operands);
/// @}
array_ptr match_like(const array_ptr& texts, std::string_view pattern);
/// Compares with each member in turn, which is faster than a hash table for a few. Both have the type utf8.
array_ptr is_one_of(const array_ptr& texts, const arrow::Array& members);
array_ptr parse_times(const array_ptr& texts, const std::string& format);

}  // namespace covey::data::detail
