#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/impl/compute/zones.ipp>
#include <covey/data/uuid.hpp>

#include <arrow/array/builder_binary.h>
#include <arrow/array/concatenate.h>
#include <arrow/array/util.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/compute/api_vector.h>
#include <arrow/compute/cast.h>
#include <arrow/util/decimal.h>
#include <arrow/util/ubsan.h>
#include <arrow/util/value_parsing.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <limits>

namespace covey::data::detail {

// ---- rules

COVEY_INLINE int precision_of(const arrow::DataType& type) noexcept {
    if (arrow::is_decimal(type.id())) return static_cast<const arrow::DecimalType&>(type).precision();
    const int width = type.byte_width();
    return width == 1 ? 3 : width == 2 ? 5 : width == 4 ? 10 : type.id() == arrow::Type::INT64 ? 19 : 20;
}

COVEY_INLINE int scale_of(const arrow::DataType& type) noexcept {
    return arrow::is_decimal(type.id()) ? static_cast<const arrow::DecimalType&>(type).scale() : 0;
}

/// A date counts as seconds.
inline arrow::TimeUnit::type unit_of(const arrow::DataType& type) noexcept {
    if (type.id() == arrow::Type::TIMESTAMP) return static_cast<const arrow::TimestampType&>(type).unit();
    if (type.id() == arrow::Type::DURATION) return static_cast<const arrow::DurationType&>(type).unit();
    if (arrow::is_time(type.id())) return static_cast<const arrow::TimeType&>(type).unit();
    return type.id() == arrow::Type::DATE64 ? arrow::TimeUnit::MILLI : arrow::TimeUnit::SECOND;
}

COVEY_INLINE std::string zone_of(const arrow::DataType& type) {
    return type.id() == arrow::Type::TIMESTAMP ? static_cast<const arrow::TimestampType&>(type).timezone() : std::string();
}

COVEY_INLINE std::int64_t nanoseconds_per_tick(const arrow::DataType& type) noexcept {
    constexpr std::array<std::int64_t, 4> by_unit{1'000'000'000, 1'000'000, 1000, 1};
    if (type.id() == arrow::Type::DATE32) return 86'400 * by_unit[0];
    const bool has_ticks = is_instant(type) || arrow::is_time(type.id()) || type.id() == arrow::Type::DURATION;
    return has_ticks ? by_unit[static_cast<std::size_t>(unit_of(type))] : 0;
}

COVEY_INLINE int128 power_of_ten(int exponent) {
    if (exponent < 0 || exponent > decimal_digits_max) throw data_error("a decimal would need more than 38 digits; cast it to double");
    int128 power = 1;
    for (int i = 0; i < exponent; ++i) power *= 10;
    return power;
}

inline type_ptr common_number_type(const type_ptr& left, const type_ptr& right) {
    if (arrow::is_floating(left->id()) || arrow::is_floating(right->id())) {
        const auto is_narrow = [](const type_ptr& type) { return arrow::is_floating(type->id()) && type->byte_width() <= 4; };
        return is_narrow(left) && is_narrow(right) ? arrow::float32() : arrow::float64();
    }
    if (arrow::is_integer(left->id()) && arrow::is_integer(right->id())) {
        const type_ptr& wider = left->byte_width() > right->byte_width() ? left : right;
        if (arrow::is_signed_integer(left->id()) == arrow::is_signed_integer(right->id())) return wider;
        if (arrow::is_signed_integer(wider->id()) && left->byte_width() != right->byte_width()) return wider;
        const int width = wider->byte_width();
        if (width < 8) return width == 1 ? arrow::int16() : width == 2 ? arrow::int32() : arrow::int64();
    }
    const int scale = std::max(scale_of(*left), scale_of(*right));
    const int precision = scale + std::max(precision_of(*left) - scale_of(*left), precision_of(*right) - scale_of(*right));
    if (left->id() == arrow::Type::DECIMAL256 || right->id() == arrow::Type::DECIMAL256) {
        return arrow::decimal256(std::min(precision, 2 * decimal_digits_max), scale);
    }
    return arrow::decimal128(std::min(precision, decimal_digits_max), scale);
}

COVEY_INLINE type_ptr common_type(const type_ptr& left, const type_ptr& right) {
    const arrow::Type::type a = left->id();
    const arrow::Type::type b = right->id();
    if (left->Equals(*right) || b == arrow::Type::NA) return left;
    if (a == arrow::Type::NA) return right;
    if (is_number(*left) && is_number(*right)) return common_number_type(left, right);
    if (is_uuid(*left) || is_uuid(*right)) {
        return arrow::is_string(a) || arrow::is_string(b) ? nullptr : common_type(storage_type(left), storage_type(right));
    }
    if (arrow::is_string(a) && arrow::is_string(b)) return arrow::large_utf8();
    const auto has_bytes = [](arrow::Type::type id) { return arrow::is_base_binary_like(id) || id == arrow::Type::FIXED_SIZE_BINARY; };
    if (has_bytes(a) && has_bytes(b)) {
        return arrow::is_large_binary_like(a) || arrow::is_large_binary_like(b) ? arrow::large_binary() : arrow::binary();
    }
    if (arrow::is_date(a) && arrow::is_date(b)) return arrow::date64();
    if (is_instant(*left) && is_instant(*right)) {
        const std::string first = zone_of(*left);
        const std::string second = zone_of(*right);
        const std::string zone = first.empty() ? second : second.empty() || first == second ? first : "UTC";
        return arrow::timestamp(std::max(unit_of(*left), unit_of(*right)), zone);
    }
    const bool has_one_kind = (arrow::is_time(a) && arrow::is_time(b)) || (a == arrow::Type::DURATION && a == b);
    if (has_one_kind) return unit_of(*left) > unit_of(*right) ? left : right;
    return nullptr;
}

// ---- conversions

[[noreturn]] inline void throw_unfit(const arrow::Array& values, std::int64_t row, const arrow::DataType& type) {
    throw data_error("the value " + value_of(values.GetScalar(row))->ToString() + " does not fit " + type.ToString());
}

/// Changes the scale of decimals. Halves are rounded away from zero.
class rescaler {
public:
    rescaler(int from_scale, const arrow::DataType& to, lost_digits policy)
        : m_grows(scale_of(to) >= from_scale),
          m_factor(power_of_ten(std::abs(scale_of(to) - from_scale))),
          m_limit(power_of_ten(precision_of(to))),
          m_policy(policy) {}

    /// Returns false if the value does not fit.
    bool apply(int128& units) const noexcept {
        if (m_grows) {
            if (__builtin_mul_overflow(units, m_factor, &units)) return false;
        } else {
            const int128 rest = units < 0 ? -(units % m_factor) : units % m_factor;
            if (rest != 0 && m_policy == lost_digits::refuse) return false;
            units = units / m_factor + (rest < m_factor / 2 ? 0 : units < 0 ? -1 : 1);
        }
        return units < m_limit && units > -m_limit;
    }

private:
    bool m_grows;
    int128 m_factor;
    int128 m_limit;
    lost_digits m_policy;
};

inline array_ptr exact_to_decimal(const array_ptr& values, const type_ptr& type, lost_digits policy) {
    const exact_values given(*values);
    const rescaler change(scale_of(*values->type()), *type, policy);
    return compute_rows<int128>(type, {values}, [&](std::int64_t row) {
        int128 units = given[row];
        if (!change.apply(units)) throw_unfit(*values, row, *type);
        return units;
    });
}

template <class Float>
std::optional<decimal_value> shortest_digits(Float value) {
    std::array<char, 48> text{};
    const auto written = std::to_chars(text.data(), text.data() + text.size(), std::abs(value), std::chars_format::fixed);
    if (!std::isfinite(value) || written.ec != std::errc()) return std::nullopt;
    decimal_value found;
    int digits = 0;
    bool is_fraction = false;
    for (const char* at = text.data(); at != written.ptr; ++at) {
        if (*at == '.') {
            is_fraction = true;
            continue;
        }
        if ((found.units != 0 || *at != '0' || is_fraction) && ++digits > decimal_digits_max) return std::nullopt;
        found.units = found.units * 10 + (*at - '0');
        found.scale += is_fraction ? 1 : 0;
    }
    found.precision = std::max(digits, 1);
    if (value < 0) found.units = -found.units;
    return found;
}

COVEY_INLINE std::optional<decimal_value> shortest_decimal(double value) { return shortest_digits(value); }

/// A floating-point value stands for its shortest digits, so 19.99 has two after the point.
template <class Float>
array_ptr float_to_decimal(const array_ptr& values, const type_ptr& type, lost_digits policy) {
    const Float* const given = values->data()->GetValues<Float>(1);
    return compute_rows<int128>(type, {values}, [&](std::int64_t row) {
        std::optional<decimal_value> digits = shortest_digits(given[row]);
        if (!digits && std::abs(given[row]) < 1 && policy == lost_digits::round) {
            digits = {static_cast<int128>(std::round(given[row] * std::pow(10.0, scale_of(*type)))), 1, scale_of(*type)};
        }
        if (!digits || !rescaler(digits->scale, *type, policy).apply(digits->units)) throw_unfit(*values, row, *type);
        return digits->units;
    });
}

/// Arrow's cast multiplies by a rounded power of ten, and so misses the nearest value.
template <class ArrowFloat>
array_ptr decimal_to_float(const array_ptr& values, const type_ptr& type) {
    using number = typename ArrowFloat::c_type;
    constexpr std::int64_t exact_max = std::int64_t{1} << std::numeric_limits<number>::digits;
    constexpr int exact_power_max = sizeof(number) == 4 ? 10 : 22;
    const int scale = scale_of(*values->type());
    const bool is_wide = values->type_id() == arrow::Type::DECIMAL256;
    const bool can_divide = !is_wide && scale >= 0 && scale <= exact_power_max;
    const auto divisor = static_cast<number>(power_of_ten(can_divide ? scale : 0));
    const exact_values given(*values);
    return compute_rows<number>(type, {values}, [&](std::int64_t row) {
        const int128 units = is_wide ? 0 : given[row];
        if (can_divide && units <= exact_max && units >= -exact_max) return static_cast<number>(static_cast<std::int64_t>(units)) / divisor;
        const std::string text =
            is_wide ? static_cast<const arrow::Decimal256Array&>(*values).FormatValue(row)
                    : arrow::Decimal128(static_cast<std::int64_t>(units >> 64), static_cast<std::uint64_t>(units)).ToString(scale);
        number nearest = 0;
        if (!arrow::internal::ParseValue<ArrowFloat>(text.data(), text.size(), &nearest) || std::isinf(nearest)) {
            throw_unfit(*values, row, *type);
        }
        return nearest;
    });
}

inline array_ptr double_to_float(const array_ptr& values) {
    const double* const given = values->data()->GetValues<double>(1);
    return compute_rows<float>(arrow::float32(), {values}, [&](std::int64_t row) {
        const auto rounded = static_cast<float>(given[row]);
        if (std::isinf(rounded) && !std::isinf(given[row])) throw_unfit(*values, row, *arrow::float32());
        return rounded;
    });
}

inline array_ptr round_timestamps(const array_ptr& values, const type_ptr& type) {
    const std::int64_t factor = nanoseconds_per_tick(*type) / nanoseconds_per_tick(*values->type());
    const auto* const ticks = values->data()->GetValues<std::int64_t>(1);
    return compute_rows<std::int64_t>(type, {values},
                                      [=](std::int64_t row) { return ticks[row] / factor + ticks[row] % factor * 2 / factor; });
}

/// Arrow writes small values with an exponent, such as 0E-9. The scale is positive.
inline array_ptr format_decimals(const arrow::Decimal128Array& values) {
    const auto scale = static_cast<std::size_t>(scale_of(*values.type()));
    return compute_texts(values, [&](std::int64_t row) {
        std::string text = arrow::Decimal128(values.GetValue(row)).ToIntegerString();
        const std::size_t sign = text.starts_with('-') ? 1 : 0;
        if (text.size() - sign <= scale) text.insert(sign, scale + 1 + sign - text.size(), '0');
        text.insert(text.size() - scale, 1, '.');
        return text;
    });
}

/// Rounds. The texts have the type utf8.
inline array_ptr parse_decimals(const array_ptr& texts, const type_ptr& type) {
    return compute_rows<int128>(type, {texts}, [&](std::int64_t row) {
        arrow::Decimal128 value;
        int precision = 0;
        int scale = 0;
        std::string_view text = static_cast<const arrow::StringArray&>(*texts).GetView(row);
        if (const std::size_t point = text.find('.');
            text.size() > decimal_digits_max && point != text.npos && text.find_first_not_of("0123456789", point + 1) == text.npos) {
            text = text.substr(0, point + 2 + static_cast<std::size_t>(scale_of(*type)));  // one more digit decides the rounding
        }
        check(arrow::Decimal128::FromString(text, &value, &precision, &scale));
        int128 units = int128{value.high_bits()} << 64 | value.low_bits();
        if (precision > decimal_digits_max || !rescaler(scale, *type, lost_digits::round).apply(units)) throw_unfit(*texts, row, *type);
        return units;
    });
}

[[noreturn]] inline void throw_unreadable(const arrow::Array& texts, std::int64_t row, const arrow::DataType& type) {
    const std::string text = value_of(texts.GetScalar(row))->ToString().substr(0, 100);
    const std::string example = arrow::is_time(type.id())   ? "23:59:00"
                                : arrow::is_date(type.id()) ? "2026-01-31"
                                : zone_of(type).empty()     ? "2026-01-31 23:59:00"
                                                            : "2026-01-31 23:59:00+01:00";
    throw data_error(
        "\"" + text + "\" cannot be read as " + type.ToString() +
        (is_number(type) ? "; correct it, or choose another type" : "; write it as in \"" + example + "\", or use parse_time"));
}

/// Arrow has no such cast. The texts have the type utf8.
inline array_ptr parse_times_of_day(const array_ptr& texts, const type_ptr& type, lost_digits policy) {
    const auto finest = std::make_shared<arrow::Time64Type>(arrow::TimeUnit::NANO);
    const auto parse = [&](std::int64_t row) {
        const std::string_view text = static_cast<const arrow::StringArray&>(*texts).GetView(row);
        std::int64_t nanoseconds = 0;
        if (!arrow::internal::ParseValue(*finest, text.data(), text.size(), &nanoseconds)) throw_unreadable(*texts, row, *type);
        return nanoseconds;
    };
    return convert(compute_rows<std::int64_t>(finest, {texts}, parse), type, policy);
}

/// Arrow reads hexadecimal digits as bits, so that 0xFF is the int8 -1.
inline array_ptr without_wrapped_values(const array_ptr& texts, array_ptr parsed) {
    if (!arrow::is_signed_integer(parsed->type_id())) return parsed;
    const arrow::StringArray given(convert(texts, arrow::utf8(), lost_digits::refuse)->data());
    const exact_values numbers(*parsed);
    for (std::int64_t row = 0; row < given.length(); ++row) {
        if (given.IsValid(row) && !given.GetView(row).starts_with('-') && numbers[row] < 0) throw_unfit(given, row, *parsed->type());
    }
    return parsed;
}

/// Arrow's messages for a number out of range speak of truncation, or state another range.
[[noreturn]] inline void throw_first_unfit(const array_ptr& values, const array_ptr& prepared, const type_ptr& type) {
    std::int64_t first = 0;
    for (std::int64_t count = prepared->length(); count > 1; count -= count / 2) {
        if (arrow::compute::Cast(*prepared->Slice(first, count / 2), type).ok()) first += count / 2;
    }
    throw_unfit(*values, first, *type);
}

/// Reads numbers or times, through a finer type if they have more digits than `type`.
inline array_ptr parse_rounded(const array_ptr& texts, const type_ptr& type) {
    if (type->id() == arrow::Type::DECIMAL128) return parse_decimals(texts, type);
    if (arrow::is_time(type->id())) return parse_times_of_day(texts, type, lost_digits::round);
    const arrow::Result<array_ptr> exact = arrow::compute::Cast(*texts, type);
    if (exact.ok()) return without_wrapped_values(texts, *exact);
    if (!exact.status().IsInvalid()) check(exact.status());
    if (arrow::is_integer(type->id())) {
        try {
            return convert(parse_decimals(texts, arrow::decimal128(decimal_digits_max, 0)), type, lost_digits::round);
        } catch (const data_error&) {
            // The halves show which value it is.
        }
    } else if (is_instant(*type)) {
        const std::string zone = zone_of(*type);
        for (const arrow::TimeUnit::type unit : {arrow::TimeUnit::MICRO, arrow::TimeUnit::NANO}) {
            arrow::Result<array_ptr> finer = arrow::compute::Cast(*texts, arrow::timestamp(unit, zone));
            if (!finer.ok() && zone == "UTC") finer = arrow::compute::Cast(*texts, arrow::timestamp(unit));
            if (!finer.ok() && zone.empty() && type->id() == arrow::Type::TIMESTAMP) {
                finer = arrow::compute::Cast(*texts, arrow::timestamp(unit, "UTC"));
            }
            if (finer.ok()) return convert(*finer, type, lost_digits::round);
        }
    }
    // Whether a value is accepted must not depend on the spelling of its neighbours.
    const std::int64_t half = texts->length() / 2;
    if (half == 0) throw_unreadable(*texts, 0, *type);
    return value_of(arrow::Concatenate({parse_rounded(texts->Slice(0, half), type), parse_rounded(texts->Slice(half), type)}));
}

inline array_ptr parse_uuids(const arrow::StringArray& texts) {
    arrow::FixedSizeBinaryBuilder builder(storage_type(uuid_type()));
    for (std::int64_t row = 0; row < texts.length(); ++row) {
        const std::optional<uuid> value = texts.IsNull(row) ? uuid() : uuid::parse(texts.GetView(row));
        if (!value) throw data_error("\"" + std::string(texts.GetView(row).substr(0, 100)) + "\" is not a UUID");
        check(texts.IsNull(row) ? builder.AppendNull() : builder.Append(value->bytes()));
    }
    return from_storage(value_of(builder.Finish()), uuid_type());
}

inline array_ptr format_uuids(const arrow::FixedSizeBinaryArray& values) {
    return compute_texts(values,
                         [&](std::int64_t row) { return uuid(arrow::util::SafeLoadAs<uuid::byte_array>(values.GetValue(row))).text(); });
}

/// One of the two types is UUID. Text has its digits, and any other type its bytes.
inline array_ptr convert_uuids(const array_ptr& values, const type_ptr& type, lost_digits policy) {
    if (arrow::is_string(values->type_id())) return parse_uuids(arrow::StringArray(convert(values, arrow::utf8(), policy)->data()));
    const array_ptr stored = storage_of(values);
    if (arrow::is_string(type->id())) return convert(format_uuids(arrow::FixedSizeBinaryArray(stored->data())), type, policy);
    return from_storage(convert(stored, storage_type(type), policy), type);
}

inline bool has_own_conversion(const arrow::DataType& type) {
    return arrow::is_decimal(type.id()) || is_uuid(type) || type.id() == arrow::Type::DICTIONARY;
}

/// Converts the members of lists and structs that are dictionaries, that are or become decimals or UUIDs, or that are parsed as integers,
/// and leaves the rest to Arrow.
inline array_ptr convert_members(const array_ptr& values, const arrow::DataType& type, lost_digits policy) {
    const arrow::Type::type id = values->type_id();
    const bool are_structs = id == arrow::Type::STRUCT && type.id() == id;
    if (!are_structs && !(arrow::is_list(id) && arrow::is_list(type.id()))) return values;
    const std::shared_ptr<arrow::ArrayData> copy = values->data()->Copy();
    arrow::FieldVector fields = values->type()->fields();
    for (std::size_t i = 0; i < fields.size(); ++i) {
        const auto wanted = are_structs ? static_cast<const arrow::StructType&>(type).GetFieldByName(fields[i]->name()) : type.field(0);
        if (wanted == nullptr) continue;
        const bool may_wrap = any_nested({fields[i]}, [](const arrow::DataType& each) { return arrow::is_string(each.id()); }) &&
                              any_nested({wanted}, [](const arrow::DataType& each) { return arrow::is_signed_integer(each.id()); });
        if (!may_wrap && !any_nested({fields[i], wanted}, has_own_conversion)) continue;
        copy->child_data[i] = convert(arrow::MakeArray(copy->child_data[i]), wanted->type(), policy)->data();
        fields[i] = fields[i]->WithType(wanted->type());
    }
    copy->type = with_fields(values->type(), fields);
    return arrow::MakeArray(copy);
}

/// Arrow cannot look up the entries of a dictionary of views.
inline array_ptr decode_dictionary(const arrow::DictionaryArray& values) {
    initialize_arrow();
    const array_ptr entries = convert(values.dictionary(), plain_type(values.dictionary()->type()), lost_digits::refuse);
    return value_of(arrow::compute::Take(*entries, *values.indices()));
}

COVEY_INLINE array_ptr convert(const array_ptr& values, const type_ptr& type, lost_digits policy) {
    const arrow::Type::type from = values->type_id();
    const arrow::Type::type to = type->id();
    if (values->type()->Equals(*type)) return values;
    if (from == arrow::Type::NA) return value_of(arrow::MakeArrayOfNull(type, values->length()));
    if (from == arrow::Type::DICTIONARY)
        return convert(decode_dictionary(static_cast<const arrow::DictionaryArray&>(*values)), type, policy);
    if (is_uuid(*values->type()) || is_uuid(*type)) return convert_uuids(values, type, policy);
    if (to == arrow::Type::DECIMAL128) {
        if (is_exact_number(*values->type())) return exact_to_decimal(values, type, policy);
        if (from == arrow::Type::FLOAT) return float_to_decimal<float>(values, type, policy);
        if (from == arrow::Type::DOUBLE) return float_to_decimal<double>(values, type, policy);
    }
    if (arrow::is_decimal(from) && to == arrow::Type::FLOAT) return decimal_to_float<arrow::FloatType>(values, type);
    if (arrow::is_decimal(from) && to == arrow::Type::DOUBLE) return decimal_to_float<arrow::DoubleType>(values, type);

    if (from == arrow::Type::DECIMAL128 && arrow::is_string(to) && scale_of(*values->type()) > 0) {
        return convert(format_decimals(static_cast<const arrow::Decimal128Array&>(*values)), type, policy);
    }

    initialize_arrow();
    if ((arrow::is_date(to) || arrow::is_time(to)) && !zone_of(*values->type()).empty()) return convert(local_times(values), type, policy);
    if (arrow::is_string(to) && has_local_text(*values->type())) return convert(format_local_times(values), type, policy);
    if (arrow::is_string(from) && policy == lost_digits::refuse) {
        if (arrow::is_time(to)) return parse_times_of_day(convert(values, arrow::utf8(), policy), type, policy);
        if (arrow::is_integer(to)) return without_wrapped_values(values, value_of(arrow::compute::Cast(*values, type)));
    }
    array_ptr prepared = convert_members(values, *type, policy);
    auto options = arrow::compute::CastOptions::Safe();
    if (policy == lost_digits::round) {
        if (from == arrow::Type::DOUBLE && to == arrow::Type::FLOAT) return double_to_float(values);
        if (arrow::is_string(from) && (is_number(*type) || is_instant(*type) || arrow::is_time(to))) {
            const arrow::Datum trimmed =
                value_of(arrow::compute::CallFunction("ascii_trim_whitespace", {convert(values, arrow::utf8(), policy)}));
            return parse_rounded(trimmed.make_array(), type);
        }
        if (from == arrow::Type::TIMESTAMP && to == from && unit_of(*type) < unit_of(*values->type()))
            return round_timestamps(values, type);
        if (arrow::is_integer(to) && arrow::is_decimal(from))
            prepared = exact_to_decimal(values, arrow::decimal128(decimal_digits_max, 0), policy);
        if (arrow::is_integer(to) && arrow::is_floating(from)) prepared = value_of(arrow::compute::Round(values)).make_array();
        options.allow_float_truncate = arrow::is_integer(from);
        options.allow_time_truncate = true;
    }
    const arrow::Result<array_ptr> cast = arrow::compute::Cast(*prepared, type, options);
    if (cast.status().IsInvalid() && is_number(*values->type()) && arrow::is_integer(to)) throw_first_unfit(values, prepared, type);
    return value_of(cast);
}

}  // namespace covey::data::detail
