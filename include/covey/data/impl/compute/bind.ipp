// Applies the type rules to an expression. docs/data.md states them.
#pragma once

#include <covey/data/impl/compute/evaluate.ipp>

#include <arrow/array/concatenate.h>
#include <arrow/compute/cast.h>
#include <arrow/util/decimal.h>

#include <cmath>
#include <map>
#include <set>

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

/// Gives a literal the type that it has beside an operand of the type `other`.
inline formula adapted(formula f, const type_ptr& other, bool is_compared) {
    if (!f.is_literal) return f;
    if (has_type(f, arrow::Type::STRING) && (is_instant(*other) || arrow::is_time(other->id()))) return parsed_time(f, other);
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
    std::vector<arrow::Datum> empty;
    empty.reserve(call.arguments.size());
    for (const formula& each : call.arguments) empty.emplace_back(value_of(arrow::MakeEmptyArray(each.type)));
    call.type = apply_call(call, std::move(empty), 0).type();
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
    f.is_literal = false;
    if (f.type->Equals(*type)) return f;
    const bool can_fail = !has_type(f, arrow::Type::NA) && (!is_number(*f.type) || type->id() != arrow::Type::DOUBLE);
    formula call{.kernel = [type](const arrow::ArrayVector& in) { return convert(in[0], type, lost_digits::round); }};
    if ((arrow::is_integer(f.type->id()) || arrow::is_string(f.type->id())) && !arrow::is_decimal(type->id())) {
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

// ---- comparisons

inline formula comparison(const std::string& function, operands sides) {
    adapt_all(sides, true);
    const type_ptr common = type_of_both(sides[0].type, sides[1].type);
    if (has_type(sides[0], arrow::Type::NA) || has_type(sides[1], arrow::Type::NA))
        return constant(arrow::MakeNullScalar(arrow::boolean()));
    for (std::size_t i = 0; i < 2; ++i) {  // a column that keeps its type can be pruned
        const bool is_rounded = arrow::is_floating(common->id()) && !common->Equals(*sides[1 - i].type);
        if (!is_constant(sides[i]) || is_rounded) continue;
        if (scalar_ptr same = same_value_as(sides[i].value, sides[1 - i].type)) sides[i] = constant(std::move(same));
    }
    if (sides[0].type->Equals(*sides[1].type)) return arrow_call(function, std::move(sides), false);
    if (common->id() == arrow::Type::DECIMAL128 || nanoseconds_per_tick(*common) != 0) {
        formula sign = own_call(compare_exactly, std::move(sides), false);
        return arrow_call(function, list_of(std::move(sign), constant(arrow::MakeScalar(std::int8_t{0}))), false);
    }
    for (formula& each : sides) each = converted(std::move(each), common);
    return arrow_call(function, std::move(sides), false);
}

/// Adds the values of the type that equal a constant. Returns false if only a comparison can tell which those are.
inline bool add_members(const formula& member, const type_ptr& type, arrow::ArrayVector& members) {
    if (!is_constant(member) || !member.value->is_valid) return false;
    const type_ptr common = type_of_both(type, member.type);
    if (arrow::is_floating(common->id()) && !common->Equals(*type)) return false;
    const scalar_ptr same = same_value_as(member.value, type);
    if (same == nullptr) return is_exact_number(*common);
    const array_ptr values = as_array(same, 1);
    // A set tells 0 from -0, and finds NaN.
    if (arrow::is_floating(type->id()) && !std::isnormal(first_as_double(values))) return false;
    members.push_back(values);
    return true;
}

/// Means the same as comparing with each member in turn.
inline formula membership(operands all) {
    const formula& value = all.at(0);
    if (has_type(value, arrow::Type::NA)) return constant(arrow::MakeNullScalar(arrow::boolean()));
    arrow::ArrayVector members{value_of(arrow::MakeEmptyArray(value.type))};
    operands others;
    for (std::size_t i = 1; i < all.size(); ++i) {
        formula member = adapted(std::move(all[i]), value.type, true);
        if (!add_members(member, value.type, members)) others.push_back(comparison("equal", list_of(value, std::move(member))));
    }
    const auto options = std::make_shared<cp::SetLookupOptions>(value_of(arrow::Concatenate(members)), cp::SetLookupOptions::EMIT_NULL);
    formula found = arrow_call("is_in", list_of(std::move(all[0])), false, options);
    for (formula& each : others) found = guarded_call("or_kleene", list_of(std::move(found), std::move(each)));
    return found;
}

// ---- arithmetic

inline formula exact_arithmetic(char symbol, operands sides) {
    const arrow::DataType& left = *sides[0].type;
    const arrow::DataType& right = *sides[1].type;
    const int whole_digits = std::max(precision_of(left) - scale_of(left), precision_of(right) - scale_of(right));
    const int scale = symbol == '*' ? scale_of(left) + scale_of(right) : std::max(scale_of(left), scale_of(right));
    const int precision = symbol == '*' ? precision_of(left) + precision_of(right) : whole_digits + scale + (symbol == '%' ? 0 : 1);
    if (scale > decimal_digits_max)
        throw data_error("the result would have more than 38 digits after the point; cast an operand to double");
    const type_ptr type = arrow::decimal128(std::min(precision, decimal_digits_max), scale);
    return own_call([symbol, type](const arrow::ArrayVector& in) { return decimal_arithmetic(symbol, in, type); }, std::move(sides));
}

inline formula time_arithmetic(const std::string& function, char symbol, operands sides) {
    if (symbol == '+' && is_instant(*sides[1].type)) std::swap(sides[0], sides[1]);
    const bool moves_date = arrow::is_date(sides[0].type->id()) && (symbol == '+' || symbol == '-');
    if (moves_date && sides[1].is_days)
        sides[1] = constant(arrow::MakeScalar(static_cast<const arrow::DurationScalar&>(*sides[1].value).value / 86'400));
    if (moves_date && arrow::is_integer(sides[1].type->id())) {
        sides[1] = as_count(std::move(sides[1]));
        if (symbol == '-') sides[1] = arrow_call("negate_checked", list_of(std::move(sides[1])), true);
        return own_call(add_days, std::move(sides));
    }
    if (is_instant(*sides[0].type) && is_instant(*sides[1].type)) {
        for (std::size_t i = 0; i < 2; ++i) {
            scalar_ptr same = is_constant(sides[i]) ? same_value_as(sides[i].value, sides[1 - i].type) : nullptr;
            if (same != nullptr) sides[i] = constant(std::move(same));
        }
        sides = unified(std::move(sides));
    }
    return arrow_call(function, std::move(sides), true);
}

inline formula arithmetic(const std::string& function, char symbol, operands sides) {
    adapt_all(sides);
    for (std::size_t i = 0; i < 2; ++i) {
        if (!has_type(sides[i], arrow::Type::NA)) continue;
        if (!is_number(*sides[1 - i].type)) return constant(arrow::MakeNullScalar(arrow::null()));
        sides[i] = converted(std::move(sides[i]), sides[1 - i].type);
    }
    if (!is_number(*sides[0].type) || !is_number(*sides[1].type)) return time_arithmetic(function, symbol, std::move(sides));

    type_ptr type = common_type(sides[0].type, sides[1].type);
    if (arrow::is_integer(sides[0].type->id()) && arrow::is_integer(sides[1].type->id())) {
        if (!arrow::is_integer(type->id())) type = arrow::int64();
    } else if (arrow::is_decimal(type->id())) {
        if (symbol == '/') type = arrow::float64();
        if (type->id() != arrow::Type::DOUBLE && (type->id() != arrow::Type::DECIMAL256 || symbol == '%'))
            return exact_arithmetic(symbol, std::move(sides));
        if (type->id() == arrow::Type::DECIMAL256) return arrow_call(function, std::move(sides), true);
    }
    if (symbol == '%' && arrow::is_integer(type->id())) return converted(exact_arithmetic(symbol, std::move(sides)), type);
    for (formula& each : sides) each = converted(std::move(each), symbol == '%' ? arrow::float64() : type);
    if (symbol == '%') return converted(own_call(float_remainder, std::move(sides)), type);
    return arrow_call(function, std::move(sides), symbol == '/' || arrow::is_integer(type->id()));
}

// ---- the other functions

inline formula conditional(operands all, bool null_is_false) {
    formula condition = as_condition(std::move(all[0]));
    if (null_is_false) condition = arrow_call("coalesce", list_of(std::move(condition), literal(false)), false);
    operands branches = unified(list_of(std::move(all[1]), std::move(all[2])));
    return guarded_call("if_else", list_of(std::move(condition), std::move(branches[0]), std::move(branches[1])));
}

inline formula first_valid(operands all) {
    all = unified(std::move(all));
    formula found = std::move(all.back());
    for (std::size_t i = all.size() - 1; i-- > 0;) found = guarded_call("coalesce", list_of(std::move(all[i]), std::move(found)));
    return found;
}

inline formula member_of(formula whole, const std::string& name) {
    if (has_type(whole, arrow::Type::NA)) return whole;
    if (!has_type(whole, arrow::Type::STRUCT)) throw data_error("field needs a struct, not " + whole.type->ToString());
    const int index = column_index(arrow::Schema(whole.type->fields()), name);
    return arrow_call("struct_field", list_of(std::move(whole)), false, std::make_shared<cp::StructFieldOptions>(std::vector{index}));
}

inline formula truncated_time(formula time, const std::string& unit) {
    using enum cp::CalendarUnit;
    static const std::map<std::string, cp::CalendarUnit> units{{"year", YEAR},     {"quarter", QUARTER}, {"month", MONTH},
                                                               {"week", WEEK},     {"day", DAY},         {"hour", HOUR},
                                                               {"minute", MINUTE}, {"second", SECOND}};
    const auto found = units.find(unit);
    if (found == units.end()) throw data_error("\"" + unit + "\" is no unit; use year, quarter, month, week, day, hour, minute or second");
    return arrow_call("floor_temporal", list_of(as_instant(std::move(time))), true,
                      std::make_shared<cp::RoundTemporalOptions>(1, found->second));
}

inline formula months_later(operands all) {
    formula time = as_instant(std::move(all[0]));
    const type_ptr type = time.type;
    const std::string zone = has_type(time, arrow::Type::TIMESTAMP) ? static_cast<const arrow::TimestampType&>(*type).timezone() : "";
    if (!zone.empty()) time = arrow_call("local_timestamp", list_of(std::move(time)), true);
    formula moved = own_call(add_months, list_of(std::move(time), as_count(std::move(all[1]))));
    if (zone.empty()) return moved;
    return arrow_call("assume_timezone", list_of(std::move(moved)), true, std::make_shared<cp::AssumeTimezoneOptions>(zone));
}

inline formula duration_constant(const operands& all) {
    const std::string unit = text_constant(all[1]);
    const auto arrow_unit = unit == "ns"   ? arrow::TimeUnit::NANO
                            : unit == "us" ? arrow::TimeUnit::MICRO
                            : unit == "ms" ? arrow::TimeUnit::MILLI
                                           : arrow::TimeUnit::SECOND;
    formula made = constant(std::make_shared<arrow::DurationScalar>(integer_constant(all[0]), arrow_unit));
    made.is_days = unit == "s of days";
    return made;
}

inline formula text_search(const char* function, operands all) {
    const auto options = std::make_shared<cp::MatchSubstringOptions>(text_constant(all[1]));
    return arrow_call(function, list_of(as_text(std::move(all[0]))), false, options);
}

inline formula text_part(operands all) {
    constexpr std::int64_t characters_max = std::int64_t{1} << 40;
    const std::int64_t first = std::min(integer_constant(all[1]), characters_max);
    const std::int64_t length = std::min(integer_constant(all[2]), characters_max);
    if (first < 1 || length < 0) throw data_error("substring counts from 1, and needs a length of at least 0");
    const auto options = std::make_shared<cp::SliceOptions>(first - 1, first - 1 + length);
    return arrow_call("utf8_slice_codeunits", list_of(as_text(std::move(all[0]))), false, options);
}

inline formula text_replaced(operands all) {
    const auto options = std::make_shared<cp::ReplaceSubstringOptions>(text_constant(all[1]), text_constant(all[2]));
    if (options->pattern.empty()) return as_text(std::move(all[0]));  // Arrow would not return
    return arrow_call("replace_substring", list_of(as_text(std::move(all[0]))), false, options);
}

inline formula text_joined(operands all) {
    for (formula& each : all) each = as_text(std::move(each));
    all.push_back(literal(std::string()));
    return arrow_call("binary_join_element_wise", unified(std::move(all)), false);
}

inline formula rounded(operands all) {
    const std::int64_t digits = integer_constant(all[1]);
    if (digits < 0 || digits > decimal_digits_max) throw data_error("round needs from 0 to 38 digits");
    formula number = require(std::move(all[0]), is_number, arrow::float64(), "a number");
    if (arrow::is_floating(number.type->id())) {
        return arrow_call("round", list_of(std::move(number)), true,
                          std::make_shared<cp::RoundOptions>(digits, cp::RoundMode::HALF_TOWARDS_INFINITY));
    }
    if (digits >= scale_of(*number.type)) return number;
    const type_ptr type = arrow::decimal128(std::min(precision_of(*number.type), decimal_digits_max), static_cast<int>(digits));
    return converted(std::move(number), type);
}

/// One of Arrow's functions that covey has no rule of its own for.
inline formula other_call(const std::string& name, operands all) {
    static const std::set<std::string> take_one_type{
        "atan2",         "bit_wise_and", "bit_wise_or",        "bit_wise_xor",     "hypot",
        "logb",          "logb_checked", "max_element_wise",   "min_element_wise", "power",
        "power_checked", "shift_left",   "shift_left_checked", "shift_right",      "shift_right_checked"};
    if (value_of(cp::GetFunctionRegistry()->GetFunction(name))->kind() != cp::Function::SCALAR) {
        throw data_error(name + " does not work on one row at a time; use aggregate or map_batches");
    }
    if (take_one_type.contains(name)) all = unified(std::move(all));
    if ((all.size() == 1 || take_one_type.contains(name)) && !has_exact_kernel(name, all)) {
        for (formula& each : all) {
            if (arrow::is_decimal(each.type->id())) each = converted(std::move(each), arrow::float64());
        }
    }
    const bool can_fail = all.empty() || !name.starts_with("is_");
    return arrow_call(name, std::move(all), can_fail);
}

struct rule {
    std::size_t arity;  ///< 0: one or more
    std::function<formula(operands)> apply;
};

/// The names that Arrow also has keep their meaning.
inline const std::map<std::string, rule>& rules() {
    static const std::map<std::string, rule> all = [] {
        std::map<std::string, rule> made;
        for (const char* name : {"equal", "not_equal", "less", "less_equal", "greater", "greater_equal"}) {
            made[name] = {2, [name](operands in) { return comparison(name, std::move(in)); }};
        }
        for (const auto& entry : std::map<std::string, char>{{"add", '+'}, {"subtract", '-'}, {"multiply", '*'}, {"divide", '/'}}) {
            for (const std::string& name : {entry.first, entry.first + "_checked"}) {
                made[name] = {2, [name, symbol = entry.second](operands in) { return arithmetic(name, symbol, std::move(in)); }};
            }
        }
        made["%"] = {2, [](operands in) {
                         for (formula& each : in) each = require(std::move(each), is_number, arrow::int64(), "a number");
                         return arithmetic("%", '%', std::move(in));
                     }};
        for (const char* name : {"and_kleene", "or_kleene"}) {
            made[name] = {2, [name](operands in) {
                              return guarded_call(name, list_of(as_condition(std::move(in[0])), as_condition(std::move(in[1]))));
                          }};
        }
        made["invert"] = {1, [](operands in) { return arrow_call("invert", list_of(as_condition(std::move(in[0]))), false); }};
        made["in"] = {0, membership};
        made["if"] = {3, [](operands in) { return conditional(std::move(in), true); }};
        made["if_else"] = {3, [](operands in) { return conditional(std::move(in), false); }};
        made["coalesce"] = {0, first_valid};
        made["cast"] = {2, [](operands in) { return converted(std::move(in[0]), type_named(text_constant(in[1]), "the cast")); }};
        made["field"] = {2, [](operands in) { return member_of(std::move(in[0]), text_constant(in[1])); }};
        made["round_to"] = {2, rounded};

        made["like"] = {2, [](operands in) {
                            const auto match = [pattern = text_constant(in[1])](const arrow::ArrayVector& texts) {
                                return match_like(texts[0], pattern);
                            };
                            return own_call(match, list_of(as_text(std::move(in[0]))), false);
                        }};
        for (const char* name : {"starts_with", "ends_with", "match_substring", "match_substring_regex"}) {
            made[name] = {2, [name](operands in) { return text_search(name, std::move(in)); }};
        }
        for (const char* name : {"utf8_lower", "utf8_upper", "utf8_trim_whitespace"}) {
            made[name] = {1, [name](operands in) { return arrow_call(name, list_of(as_text(std::move(in[0]))), false); }};
        }
        made["length"] = {1, [](operands in) { return as_count(arrow_call("utf8_length", list_of(as_text(std::move(in[0]))), false)); }};
        made["substring"] = {3, text_part};
        made["replace"] = {3, text_replaced};
        made["concat"] = {0, text_joined};

        for (const char* name : {"year", "month", "day"}) {
            made[name] = {1, [name](operands in) { return arrow_call(name, list_of(as_instant(std::move(in[0]))), false); }};
        }
        made["duration"] = {2, duration_constant};
        made["add_months"] = {2, months_later};
        made["truncate_to"] = {2, [](operands in) { return truncated_time(std::move(in[0]), text_constant(in[1])); }};
        made["parse_time"] = {2, [](operands in) {
                                  const auto parse = [format = text_constant(in[1])](const arrow::ArrayVector& texts) {
                                      return parse_times(texts[0], format);
                                  };
                                  return own_call(parse, list_of(as_text(std::move(in[0]))));
                              }};
        return made;
    }();
    return all;
}

inline formula bind_call(const std::string& name, operands arguments) {
    if (name == "null" && arguments.empty()) return constant(arrow::MakeNullScalar(arrow::null()));
    const auto found = rules().find(name);
    if (found == rules().end()) return other_call(name, std::move(arguments));
    const std::size_t arity = found->second.arity;
    if (arity == 0 ? arguments.empty() : arguments.size() != arity) {
        throw data_error(name + " needs " + (arity == 0 ? "one or more" : std::to_string(arity)) + " arguments");
    }
    return found->second.apply(std::move(arguments));
}

}  // namespace covey::data::detail::binding

namespace covey::data::detail {

COVEY_INLINE formula bind_expression(const expression& given, const arrow::Schema& schema) {
    initialize_arrow();
    std::vector<formula> stack;
    for (const term& each : given.terms()) {
        if (each.what == term::kind::literal) {
            stack.push_back(binding::literal(each.value));
        } else if (each.what == term::kind::column) {
            const int index = column_index(schema, std::get<std::string>(each.value));
            stack.push_back({.what = formula::kind::column, .type = schema.field(index)->type(), .column = index});
        } else {
            binding::operands arguments(std::make_move_iterator(stack.end() - each.arity), std::make_move_iterator(stack.end()));
            stack.resize(stack.size() - each.arity);
            stack.push_back(binding::bind_call(std::get<std::string>(each.value), std::move(arguments)));
        }
    }
    return std::move(stack.back());
}

}  // namespace covey::data::detail
