#pragma once

#include <covey/data/detail/formula.hpp>

#include <arrow/util/string.h>

#include <algorithm>
#include <bit>
#include <chrono>
#include <cmath>
#include <ctime>

namespace covey::data::detail {

// ---- numbers

/// Returns `combine` of two decimal columns without nulls, or null unless all operands and results fit in 64 bits and below `limit`.
template <class Combine>
array_ptr combine_narrow(const arrow::ArrayVector& operands, const type_ptr& type, int128 limit, Combine combine) {
    const auto is_plain = [](const array_ptr& each) { return each->type_id() == arrow::Type::DECIMAL128 && each->null_count() == 0; };
    if (std::endian::native != std::endian::little || !std::ranges::all_of(operands, is_plain)) return nullptr;
    const std::int64_t length = operands[0]->length();
    const std::shared_ptr<arrow::Buffer> values = value_of(arrow::AllocateBuffer(length * std::int64_t{sizeof(int128)}));
    const auto* const left = operands[0]->data()->GetValues<std::int64_t>(1, 2 * operands[0]->offset());
    const auto* const right = operands[1]->data()->GetValues<std::int64_t>(1, 2 * operands[1]->offset());
    auto* const to = values->mutable_data_as<std::int64_t>();
    std::int64_t excess = 0;
    std::int64_t magnitudes = 0;
    for (std::int64_t i = 0; i < 2 * length; i += 2) {
        std::int64_t result = 0;
        if (combine(left[i], right[i], result)) return nullptr;
        excess |= (left[i + 1] ^ left[i] >> 63) | (right[i + 1] ^ right[i] >> 63);
        magnitudes |= result ^ result >> 63;
        to[i] = result;
        to[i + 1] = result >> 63;
    }
    return excess != 0 || int128{magnitudes} + 1 >= limit ? nullptr : std::make_shared<arrow::Decimal128Array>(type, length, values);
}

COVEY_INLINE array_ptr decimal_arithmetic(char symbol, const arrow::ArrayVector& operands, const type_ptr& type) {
    const exact_values left(*operands[0]);
    const exact_values right(*operands[1]);
    const auto factor = [&](std::size_t i) { return power_of_ten(symbol == '*' ? 0 : scale_of(*type) - scale_of(*operands[i]->type())); };
    const int128 left_factor = factor(0);
    const int128 right_factor = factor(1);
    const int128 limit = power_of_ten(precision_of(*type));
    const auto checked = [&](std::int64_t row) {
        int128 a = left[row];
        int128 b = right[row];
        bool overflows = (left_factor != 1 && __builtin_mul_overflow(a, left_factor, &a)) ||
                         (right_factor != 1 && __builtin_mul_overflow(b, right_factor, &b));
        if (symbol == '+') overflows = overflows || __builtin_add_overflow(a, b, &a);
        if (symbol == '-') overflows = overflows || __builtin_sub_overflow(a, b, &a);
        if (symbol == '*') overflows = overflows || __builtin_mul_overflow(a, b, &a);
        if (symbol == '%' && !overflows) {
            if (b == 0) throw data_error("divide by zero");
            a %= b;
        }
        if (overflows || a >= limit || a <= -limit) throw data_error("overflow of " + type->ToString() + "; cast an operand to double");
        return a;
    };
    const auto is_narrow = [](int128 value) { return value == static_cast<std::int64_t>(value); };
    if (symbol == '%' || !is_narrow(left_factor) || !is_narrow(right_factor)) return compute_rows<int128>(type, operands, checked);
    const int128 signed_factor = symbol == '-' ? -right_factor : right_factor;
    const auto multiply = [](std::int64_t a, std::int64_t b, std::int64_t& result) { return __builtin_mul_overflow(a, b, &result); };
    const auto add = [x = static_cast<std::int64_t>(left_factor), y = static_cast<std::int64_t>(signed_factor)](
                         std::int64_t a, std::int64_t b, std::int64_t& result) {
        return __builtin_mul_overflow(a, x, &a) || __builtin_mul_overflow(b, y, &b) || __builtin_add_overflow(a, b, &result);
    };
    if (array_ptr narrow = symbol == '*' ? combine_narrow(operands, type, limit, multiply) : combine_narrow(operands, type, limit, add))
        return narrow;
    const auto product = [](int128 a, int128 b) { return int128{static_cast<std::int64_t>(a)} * static_cast<std::int64_t>(b); };
    return compute_rows<int128>(type, operands, [=](std::int64_t row) {
        // Values of 64 bits cannot overflow 128.
        const int128 a = left[row];
        const int128 b = right[row];
        const int128 result = symbol == '*' ? product(a, b) : product(a, left_factor) + product(b, signed_factor);
        return is_narrow(a) && is_narrow(b) && result < limit && result > -limit ? result : checked(row);
    });
}

COVEY_INLINE array_ptr compare_exactly(const arrow::ArrayVector& operands) {
    const arrow::DataType& left_type = *operands[0]->type();
    const arrow::DataType& right_type = *operands[1]->type();
    const int scale = std::max(scale_of(left_type), scale_of(right_type));
    const auto factor = [scale](const arrow::DataType& type) {
        return is_exact_number(type) ? power_of_ten(scale - scale_of(type)) : nanoseconds_per_tick(type);
    };
    const int128 left_factor = factor(left_type);
    const int128 right_factor = factor(right_type);
    const exact_values left(*operands[0]);
    const exact_values right(*operands[1]);
    return compute_rows<std::int8_t>(arrow::int8(), operands, [&](std::int64_t row) -> std::int8_t {
        int128 a = 0;
        int128 b = 0;
        // At most one side overflows, and is then the larger in magnitude.
        if (__builtin_mul_overflow(left[row], left_factor, &a)) return left[row] < 0 ? -1 : 1;
        if (__builtin_mul_overflow(right[row], right_factor, &b)) return right[row] < 0 ? 1 : -1;
        if (a == b) return 0;
        return a < b ? -1 : 1;
    });
}

COVEY_INLINE array_ptr float_remainder(const arrow::ArrayVector& operands) {
    const double* const left = operands[0]->data()->GetValues<double>(1);
    const double* const right = operands[1]->data()->GetValues<double>(1);
    return compute_rows<double>(arrow::float64(), operands, [&](std::int64_t row) {
        if (right[row] == 0) throw data_error("divide by zero");
        return std::fmod(left[row], right[row]);
    });
}

COVEY_INLINE array_ptr round_doubles(const array_ptr& values, int digits) {
    const double* const given = values->data()->GetValues<double>(1);
    return compute_rows<double>(arrow::float64(), {values}, [given, factor = std::pow(10.0, digits)](std::int64_t row) {
        const double scaled = given[row] * factor;
        return std::abs(scaled) < 0x1p52 ? std::round(scaled) / factor : given[row];  // a larger one has no such digit
    });
}

// ---- times

/// Replaces the day of each date or timestamp with `move(day, count)`, and keeps the time of day.
template <class Move>
array_ptr move_days(const arrow::ArrayVector& operands, Move move) {
    const type_ptr& type = operands[0]->type();
    const std::int64_t ticks_per_day = nanoseconds_per_tick(*arrow::date32()) / nanoseconds_per_tick(*type);
    const exact_values times(*operands[0]);
    const exact_values counts(*operands[1]);
    const auto compute = [&]<class Stored>(Stored) {
        return compute_rows<Stored>(type, operands, [&](std::int64_t row) {
            const auto ticks = static_cast<std::int64_t>(times[row]);
            const std::int64_t day = ticks / ticks_per_day - (ticks % ticks_per_day < 0 ? 1 : 0);
            const int128 moved = ticks + (move(day, counts[row]) - day) * ticks_per_day;
            if (moved != static_cast<Stored>(moved)) throw data_error("overflow of " + type->ToString());
            return static_cast<Stored>(moved);
        });
    };
    return type->byte_width() == 4 ? compute(std::int32_t{}) : compute(std::int64_t{});
}

COVEY_INLINE array_ptr add_days(const arrow::ArrayVector& operands) {
    return move_days(operands, [](std::int64_t day, int128 count) { return day + count; });
}

COVEY_INLINE array_ptr add_months(const arrow::ArrayVector& operands) {
    return move_days(operands, [](std::int64_t day, int128 count) -> int128 {
        namespace chrono = std::chrono;
        constexpr std::int64_t years_max = 15'000;  // twice this is within the range of chrono::year
        constexpr std::int64_t months_max = 12 * years_max;
        if (std::abs(day) > 365 * years_max || count > months_max || count < -months_max) {
            throw data_error("overflow of the calendar, which spans 15,000 years in each direction");
        }
        const auto moved = chrono::year_month_day(chrono::sys_days(chrono::days(day))) + chrono::months(static_cast<int>(count));
        const chrono::sys_days valid = moved.ok() ? chrono::sys_days(moved) : chrono::sys_days(moved.year() / moved.month() / chrono::last);
        return valid.time_since_epoch().count();
    });
}

inline std::string_view text_at(const arrow::Array& texts, std::int64_t row) {
    return texts.type_id() == arrow::Type::STRING ? static_cast<const arrow::StringArray&>(texts).GetView(row)
                                                  : static_cast<const arrow::LargeStringArray&>(texts).GetView(row);
}

/// Returns where a format has the conversion with this letter, or npos.
inline std::size_t find_conversion(std::string_view format, char letter) noexcept {
    std::size_t at = format.find('%');
    while (at != std::string_view::npos && !format.substr(at + 1).starts_with(letter)) at = format.find('%', at + 2);
    return at;
}

/// Removes the fraction of a second that follows what the format matches. Returns nothing if there is none.
inline std::optional<std::chrono::microseconds> extract_fraction(std::string& text, const std::string& format) {
    constexpr std::size_t digits_max = 9;
    std::tm ignored{};
    const char* const first = ::strptime(text.c_str(), format.c_str(), &ignored);
    const std::size_t digits = first == nullptr ? 0 : std::strspn(first, "0123456789");
    if (digits == 0 || digits > digits_max) return std::nullopt;
    const std::int64_t nanoseconds = std::stoll(std::string(first, digits).append(digits_max - digits, '0'));
    text.erase(static_cast<std::size_t>(first - text.c_str()), digits);
    return std::chrono::microseconds((nanoseconds + 500) / 1000);
}

/// Refuses a format with a conversion that strptime would read and then ignore.
inline void check_time_format(std::string_view format) {
    std::string letters;
    for (std::size_t at = format.find('%'); at != std::string_view::npos; at = format.find('%', at + 1)) {
        at = format.find_first_not_of("_-^#0123456789EO", at + 1);  // flags, a width and modifiers
        if (at == std::string_view::npos) break;
        letters += format[at];
    }
    const auto has = [&letters](const char* any) { return letters.find_first_of(any) != std::string::npos; };
    const bool has_year = has("YyC");
    const bool has_day = has("deDFcxs");
    if (has("Z")) throw data_error("names of zones (%Z) are ambiguous; replace them with offsets, and use %z");
    if (has("GgV") && !has_day) throw data_error("ISO weeks (%G, %g and %V) cannot be read; compute the date from their numbers");
    if (has("UW") && !has_day && !(has_year && has("aAuw"))) throw data_error("a week (%U or %W) needs a year and a weekday; add them");
    if (has("j") && !has_day && !has_year) throw data_error("a day of the year (%j) needs a year; add one");
    if (has("Il") != has("pP")) throw data_error("AM or PM (%p) and an hour from 1 to 12 (%I) need each other; use both, or %H alone");
}

/// Arrow's strptime turns February 30 into a day of March.
COVEY_INLINE array_ptr parse_times(const array_ptr& texts, const std::string& format) {
    constexpr std::size_t none = std::string_view::npos;
    check_time_format(format);
    const std::size_t fraction_at = find_conversion(format, 'f');
    const std::string before_fraction = format.substr(0, fraction_at);
    const std::string without_fraction = fraction_at == none ? format : before_fraction + format.substr(fraction_at + 2);
    const type_ptr type = arrow::timestamp(arrow::TimeUnit::MICRO, find_conversion(format, 'z') == none ? "" : "UTC");
    return compute_rows<std::int64_t>(type, {texts}, [&](std::int64_t row) {
        namespace chrono = std::chrono;
        std::string text(text_at(*texts, row));
        const std::optional<chrono::microseconds> fraction =
            fraction_at == none ? chrono::microseconds(0) : extract_fraction(text, before_fraction);
        std::tm parts{};
        parts.tm_mday = 1;
        const char* const end = ::strptime(text.c_str(), without_fraction.c_str(), &parts);
        const chrono::year_month_day day = chrono::year(parts.tm_year + 1900) / (parts.tm_mon + 1) / parts.tm_mday;
        if (!fraction || end != text.c_str() + text.size() || !day.ok()) {
            throw data_error("\"" + std::string(text_at(*texts, row).substr(0, 100)) + "\" is not a time in the format \"" + format + "\"");
        }
        const chrono::seconds time_of_day(parts.tm_hour * 3600 + parts.tm_min * 60 + parts.tm_sec - parts.tm_gmtoff);
        return (chrono::sys_days(day).time_since_epoch() + time_of_day + *fraction).count();
    });
}

// ---- text

inline bool is_like(std::string_view text, std::string_view pattern) noexcept {
    const auto after_character = [text](std::size_t at) {
        for (++at; at < text.size() && (static_cast<unsigned char>(text[at]) & 0xC0U) == 0x80U;) ++at;
        return at;
    };
    std::size_t next = 0;                                // in the pattern
    std::size_t after_percent = std::string_view::npos;  // where to go on after a mismatch
    std::size_t skipped_to = 0;
    for (std::size_t at = 0; at < text.size();) {
        if (next < pattern.size() && pattern[next] == '%') {
            after_percent = ++next;
            skipped_to = at;
        } else if (next < pattern.size() && (pattern[next] == '_' || pattern[next] == text[at])) {
            at = pattern[next++] == '_' ? after_character(at) : at + 1;
        } else if (after_percent != std::string_view::npos) {
            next = after_percent;
            at = skipped_to = after_character(skipped_to);
        } else {
            return false;
        }
    }
    return pattern.find_first_not_of('%', next) == std::string_view::npos;
}

/// The same for the two or more parts between the `%` of a pattern without `_`.
inline bool has_parts(std::string_view text, const std::vector<std::string_view>& parts) noexcept {
    if (!text.starts_with(parts.front())) return false;
    text.remove_prefix(parts.front().size());
    for (std::size_t i = 1; i + 1 < parts.size(); ++i) {
        const std::size_t at = text.find(parts[i]);
        if (at == std::string_view::npos) return false;
        text.remove_prefix(at + parts[i].size());
    }
    return text.ends_with(parts.back());
}

COVEY_INLINE array_ptr match_like(const array_ptr& texts, std::string_view pattern) {
    const std::vector<std::string_view> parts = arrow::internal::SplitString(pattern, '%');
    const bool can_search = parts.size() > 1 && pattern.find('_') == std::string_view::npos;
    const auto matches = [&](std::int64_t row) {
        const std::string_view text = text_at(*texts, row);
        return static_cast<std::uint8_t>(can_search ? has_parts(text, parts) : is_like(text, pattern));
    };
    return convert(compute_rows<std::uint8_t>(arrow::uint8(), {texts}, matches), arrow::boolean(), lost_digits::refuse);
}

COVEY_INLINE array_ptr is_one_of(const array_ptr& texts, const arrow::Array& members) {
    std::vector<std::string_view> wanted(static_cast<std::size_t>(members.length()));
    for (std::size_t i = 0; i < wanted.size(); ++i) wanted[i] = text_at(members, static_cast<std::int64_t>(i));
    const auto& given = static_cast<const arrow::StringArray&>(*texts);
    const auto matches = [&](std::int64_t row) {
        return static_cast<std::uint8_t>(std::ranges::find(wanted, given.GetView(row)) != wanted.end());
    };
    return convert(compute_rows<std::uint8_t>(arrow::uint8(), {texts}, matches), arrow::boolean(), lost_digits::refuse);
}

}  // namespace covey::data::detail
