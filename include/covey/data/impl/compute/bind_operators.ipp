// The type rules of comparisons and arithmetic.
#pragma once

#include <covey/data/impl/compute/bind_operands.ipp>

#include <arrow/array/concatenate.h>

namespace covey::data::detail::binding {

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
    if (same == nullptr) return is_exact_number(*common) || nanoseconds_per_tick(*common) != 0;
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
    arrow::ArrayVector members{empty_array(value.type)};
    operands others;
    for (std::size_t i = 1; i < all.size(); ++i) {
        formula member = adapted(std::move(all[i]), value.type, true);
        if (!add_members(member, value.type, members)) others.push_back(comparison("equal", list_of(value, std::move(member))));
    }
    const auto options =
        std::make_shared<cp::SetLookupOptions>(storage_of(value_of(arrow::Concatenate(members))), cp::SetLookupOptions::EMIT_NULL);
    formula found = arrow_call("is_in", list_of(std::move(all[0])), false, options);
    constexpr std::int64_t compared_members_max = 8;
    if (const array_ptr set = options->value_set.make_array();
        set->type_id() == arrow::Type::STRING && set->length() <= compared_members_max) {
        found.kernel = [set](const arrow::ArrayVector& in) { return is_one_of(in[0], *set); };
    }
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

}  // namespace covey::data::detail::binding
