// The type rules of conditionals, and of the functions of structs, times, text and numbers.
#pragma once

#include <covey/data/impl/compute/bind_operands.ipp>
#include <covey/data/impl/compute/zones.ipp>

#include <map>
#include <set>

namespace covey::data::detail::binding {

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

/// Returns the time on the clocks of the column's zone.
inline formula local_time(formula time) {
    if (zone_of(*time.type).empty()) return time;
    return own_call([](const arrow::ArrayVector& in) { return local_times(in[0]); }, list_of(std::move(time)), false);
}

inline formula instant_in(const std::string& zone, formula local) {
    if (zone.empty()) return local;
    return own_call([zone](const arrow::ArrayVector& in) { return instants_in(zone, in[0]); }, list_of(std::move(local)));
}

/// For one of Arrow's functions that return a part of a date or time.
inline formula calendar_part(const std::string& function, formula time) {
    return arrow_call(function, list_of(zone_of(*time.type) == "UTC" ? std::move(time) : local_time(std::move(time))), false);
}

inline formula truncated_time(formula given, const std::string& unit) {
    using enum cp::CalendarUnit;
    static const std::map<std::string, cp::CalendarUnit> units{{"year", YEAR},     {"quarter", QUARTER}, {"month", MONTH},
                                                               {"week", WEEK},     {"day", DAY},         {"hour", HOUR},
                                                               {"minute", MINUTE}, {"second", SECOND}};
    const auto found = units.find(unit);
    if (found == units.end()) throw data_error("\"" + unit + "\" is no unit; use year, quarter, month, week, day, hour, minute or second");
    const auto options = std::make_shared<cp::RoundTemporalOptions>(1, found->second);
    formula time = as_instant(std::move(given));
    const std::string zone = zone_of(*time.type);
    if (zone.empty() || found->second >= DAY) {
        return instant_in(zone, arrow_call("floor_temporal", list_of(local_time(std::move(time))), true, options));
    }
    // Within an hour that occurs twice, the result stays in the same occurrence.
    const auto go_back = [options](const arrow::ArrayVector& in) {
        const arrow::Datum local = local_times(in[0]);
        return value_of(cp::Subtract(in[0], value_of(cp::Subtract(local, value_of(cp::FloorTemporal(local, *options)))))).make_array();
    };
    return own_call(go_back, list_of(std::move(time)));
}

inline formula months_later(operands all) {
    formula time = as_instant(std::move(all[0]));
    const std::string zone = zone_of(*time.type);
    return instant_in(zone, own_call(add_months, list_of(local_time(std::move(time)), as_count(std::move(all[1])))));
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

inline formula time_constant(operands all) {
    if (!all[0].is_literal || !has_type(all[0], arrow::Type::TIMESTAMP)) throw data_error("an argument must be a constant time");
    all[0].nanoseconds = static_cast<int>(integer_constant(all[1]));
    return std::move(all[0]);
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
        const type_ptr type = number.type;
        const auto round = [digits](const arrow::ArrayVector& in) { return round_doubles(in[0], static_cast<int>(digits)); };
        return converted(own_call(round, list_of(converted(std::move(number), arrow::float64())), false), type);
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

}  // namespace covey::data::detail::binding
