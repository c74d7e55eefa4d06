// Constants, calls and conversions, of which the type rules build a formula.
#pragma once

#include <covey/data/impl/compute/evaluate.ipp>

#include <arrow/compute/cast.h>
#include <arrow/util/decimal.h>

#include <cmath>

namespace covey::data::detail::binding {

namespace cp = arrow::compute;
using operands = std::vector<formula>;
using scalar_ptr = std::shared_ptr<arrow::Scalar>;

/// Unlike a braced list, this moves the formulas.
template <class... Formulas>
operands list_of(Formulas... each) {
    operands all;
    (all.push_back(std::move(each)), ...);
    return all;
}

inline bool is_constant(const formula& f) noexcept { return f.what == formula::kind::constant; }
inline bool has_type(const formula& f, arrow::Type::type id) noexcept { return f.type->id() == id; }

// ---- constants

inline formula constant(scalar_ptr value) { return {.type = value->type, .value = std::move(value)}; }

inline formula literal(const term::value_type& value) {
    const auto make = []<class T>(const T& each) -> scalar_ptr {
        if constexpr (std::same_as<T, term::time_value>) {
            return std::make_shared<arrow::TimestampScalar>(each.time_since_epoch().count(), arrow::TimeUnit::MICRO);
        } else {
            return arrow::MakeScalar(each);
        }
    };
    formula made = constant(std::visit(make, value));
    made.is_literal = true;
    return made;
}

inline formula decimal_constant(const decimal_value& digits) {
    const arrow::Decimal128 units(static_cast<std::int64_t>(digits.units >> 64), static_cast<std::uint64_t>(digits.units));
    return constant(std::make_shared<arrow::Decimal128Scalar>(units, arrow::decimal128(digits.precision, digits.scale)));
}

/// Returns the same value in another type, or null if that type does not have it.
inline scalar_ptr same_value_as(const scalar_ptr& value, const type_ptr& type) {
    if (value->type->Equals(*type)) return value;
    try {
        const array_ptr given = as_array(value, 1);
        const array_ptr converted = convert(given, type, lost_digits::refuse);
        const bool is_same = value->is_valid && nanoseconds_per_tick(*type) != 0
                                 ? exact_values(*compare_exactly({given, converted}))[0] == 0
                                 : convert(converted, value->type, lost_digits::refuse)->Equals(*given);
        return is_same ? value_of(converted->GetScalar(0)) : nullptr;
    } catch (const data_error&) {
        return nullptr;
    }
}

inline double first_as_double(const array_ptr& values) {
    return convert(values, arrow::float64(), lost_digits::round)->data()->GetValues<double>(1)[0];
}

inline std::string text_constant(const formula& f) {
    if (!is_constant(f) || !has_type(f, arrow::Type::STRING) || !f.value->is_valid) throw data_error("an argument must be constant text");
    return f.value->ToString();
}

inline std::int64_t integer_constant(const formula& f) {
    if (!is_constant(f) || !has_type(f, arrow::Type::INT64)) throw data_error("an argument must be a constant integer");
    return static_cast<const arrow::Int64Scalar&>(*f.value).value;
}

inline formula parsed_time(const formula& text, const type_ptr& other) {
    using arrow::TimeUnit;
    const arrow::DataTypeVector candidates =
        is_instant(*other) ? arrow::DataTypeVector{other, arrow::timestamp(TimeUnit::MICRO), arrow::timestamp(TimeUnit::MICRO, "UTC"),
                                                   arrow::timestamp(TimeUnit::NANO), arrow::timestamp(TimeUnit::NANO, "UTC")}
                           : arrow::DataTypeVector{other, arrow::time64(TimeUnit::NANO)};
    for (const type_ptr& type : candidates) {
        const arrow::Result<scalar_ptr> parsed = arrow::Scalar::Parse(type, text_constant(text));
        if (parsed.ok()) return constant(*parsed);
    }
    throw data_error("\"" + text_constant(text) + "\" is not a date or time; write it as in \"2026-01-31 23:59:00\"");
}

inline formula adapted_integer(const formula& number, const type_ptr& other) {
    if (arrow::is_decimal(other->id())) {
        decimal_value digits{exact_values(*as_array(number.value, 1))[0]};
        for (int128 rest = digits.units / 10; rest != 0; rest /= 10) ++digits.precision;
        return decimal_constant(digits);
    }
    for (const type_ptr& type : {other, arrow::int32()}) {
        if (scalar_ptr same = same_value_as(number.value, type)) return constant(std::move(same));
    }
    return number;
}

/// Returns a time literal with all its digits.
inline formula in_nanoseconds(formula time) {
    if (time.nanoseconds == 0) return time;
    const int128 ticks = exact_values(*as_array(time.value, 1))[0] * 1000 + time.nanoseconds;
    if (ticks != static_cast<std::int64_t>(ticks)) throw data_error("a time with nanoseconds must be from the years 1678 to 2261");
    return constant(std::make_shared<arrow::TimestampScalar>(static_cast<std::int64_t>(ticks), arrow::TimeUnit::NANO));
}

/// Gives a literal the type that it has beside an operand of the type `other`.
inline formula adapted(formula f, const type_ptr& other, bool is_compared) {
    if (!f.is_literal) return f;
    if (f.nanoseconds != 0 && (is_compared || nanoseconds_per_tick(*other) == 1)) return in_nanoseconds(std::move(f));
    if (has_type(f, arrow::Type::STRING) && (is_instant(*other) || arrow::is_time(other->id()))) return parsed_time(f, other);
    if (has_type(f, arrow::Type::STRING) && is_uuid(*other)) {
        return constant(value_of(convert(as_array(f.value, 1), other, lost_digits::refuse)->GetScalar(0)));
    }
    if (!is_number(*f.type) || !is_number(*other)) return f;
    if (is_exact_number(*f.type) && is_exact_number(*other)) return adapted_integer(f, other);

    const double value = first_as_double(as_array(f.value, 1));
    if (other->id() == arrow::Type::FLOAT && (std::isnormal(static_cast<float>(value)) || !std::isnormal(value))) {
        const auto rounded = static_cast<float>(value);
        if ((rounded == 0) == (value == 0)) return constant(arrow::MakeScalar(rounded));
    }
    if (arrow::is_decimal(other->id()) || (is_compared && is_exact_number(*other))) {
        constexpr int written_digits_max = 15;  // a double with more is the result of a computation
        const std::optional<decimal_value> digits = shortest_decimal(value);
        if (digits && (is_compared || digits->precision <= written_digits_max)) return decimal_constant(*digits);
    }
    return constant(arrow::MakeScalar(value));
}

// ---- calls

/// Finds the type of a call, and computes it now if its arguments are constants.
inline formula finish(formula call, bool can_fail) {
    if (call.what == formula::kind::constant) call.what = formula::kind::call;
    call.can_fail = can_fail || std::ranges::any_of(call.arguments, &formula::can_fail);
    call.type =
        apply_call(call, vector_of(call.arguments, [](const formula& each) { return arrow::Datum(empty_array(each.type)); }), 0).type();
    if (call.arguments.empty() || !std::ranges::all_of(call.arguments, is_constant)) return call;
    try {
        return constant(value_of(as_array(compute(call, {nullptr, 1}), 1)->GetScalar(0)));
    } catch (const data_error&) {
        return call;  // an error only if a row needs it
    }
}

inline formula arrow_call(std::string function, operands arguments, bool can_fail, std::shared_ptr<cp::FunctionOptions> options = {}) {
    return finish({.function = std::move(function), .options = std::move(options), .arguments = std::move(arguments)}, can_fail);
}

inline formula own_call(decltype(formula::kernel) kernel, operands arguments, bool can_fail = true) {
    return finish({.kernel = std::move(kernel), .arguments = std::move(arguments)}, can_fail);
}

inline formula guarded_call(std::string function, operands arguments) {
    return finish({.what = formula::kind::guarded, .function = std::move(function), .arguments = std::move(arguments)}, false);
}

inline formula converted(formula f, const type_ptr& type) {
    if (nanoseconds_per_tick(*type) == 1) f = in_nanoseconds(std::move(f));
    f.is_literal = false;
    f.nanoseconds = 0;
    if (f.type->Equals(*type)) return f;
    const bool can_fail = !has_type(f, arrow::Type::NA) && (!is_number(*f.type) || type->id() != arrow::Type::DOUBLE);
    formula call{.kernel = [type](const arrow::ArrayVector& in) { return convert(in[0], type, lost_digits::round); }};
    const bool arrow_has_cast = !arrow::is_decimal(type->id()) && !is_uuid(*type) && !arrow::is_time(type->id());
    if ((arrow::is_integer(f.type->id()) || arrow::is_string(f.type->id())) && arrow_has_cast) {
        call.function = "cast";
        call.options = std::make_shared<cp::CastOptions>(cp::CastOptions::Safe(type));
    }
    call.arguments = list_of(std::move(f));
    return finish(std::move(call), can_fail);
}

/// Converts a column that has only nulls, and therefore no type.
inline formula typed(formula f, const type_ptr& type) {
    return has_type(f, arrow::Type::NA) ? converted(std::move(f), type) : std::move(f);
}

inline formula require(formula f, bool (*accepts)(const arrow::DataType&), const type_ptr& usual, const char* kind) {
    f = typed(std::move(f), usual);
    if (!accepts(*f.type)) throw data_error("an operand has the type " + f.type->ToString() + ", but must be " + kind + "; cast it");
    return f;
}
inline formula as_text(formula f) {
    return require(std::move(f), [](const arrow::DataType& type) { return arrow::is_string(type.id()); }, arrow::utf8(), "text");
}
inline formula as_condition(formula f) {
    return require(
        std::move(f), [](const arrow::DataType& type) { return type.id() == arrow::Type::BOOL; }, arrow::boolean(), "true or false");
}
inline formula as_count(formula f) {
    f = require(std::move(f), [](const arrow::DataType& type) { return arrow::is_integer(type.id()); }, arrow::int64(), "an integer");
    return converted(std::move(f), arrow::int64());
}
inline formula as_instant(formula f) {
    return require(adapted(std::move(f), arrow::date32(), false), is_instant, arrow::date32(), "a date or timestamp");
}

inline type_ptr type_of_both(const type_ptr& left, const type_ptr& right) {
    type_ptr common = common_type(left, right);
    if (common == nullptr) throw data_error(left->ToString() + " and " + right->ToString() + " have no common type; cast one of them");
    return common;
}

/// Adapts the literals to the other operands.
inline void adapt_all(operands& all, bool is_compared = false) {
    type_ptr other = arrow::null();
    for (const formula& each : all) {
        if (!each.is_literal) other = common_type(other, each.type) != nullptr ? common_type(other, each.type) : other;
    }
    for (formula& each : all) each = adapted(std::move(each), other, is_compared);
}

/// Converts all operands to their common type.
inline operands unified(operands all) {
    adapt_all(all);
    type_ptr type = arrow::null();
    for (const formula& each : all) type = type_of_both(type, each.type);
    for (formula& each : all) each = converted(std::move(each), type);
    return all;
}

}  // namespace covey::data::detail::binding
