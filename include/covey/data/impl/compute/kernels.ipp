#pragma once

#include <covey/data/detail/formula.hpp>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <ctime>
#include <limits>

namespace covey::data::detail {

// ---- numbers

COVEY_INLINE array_ptr decimal_arithmetic(char symbol, const arrow::ArrayVector& operands, const type_ptr& type) {
    const exact_values left(*operands[0]);
    const exact_values right(*operands[1]);
    const auto factor = [&](std::size_t i) { return power_of_ten(symbol == '*' ? 0 : scale_of(*type) - scale_of(*operands[i]->type())); };
    const int128 left_factor = factor(0);
    const int128 right_factor = factor(1);
    const int128 limit = power_of_ten(precision_of(*type));
    return compute_rows<int128>(type, operands, [&](std::int64_t row) {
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

/// Arrow's strptime turns February 30 into a day of March.
COVEY_INLINE array_ptr parse_times(const array_ptr& texts, const std::string& format) {
    return compute_rows<std::int64_t>(arrow::timestamp(arrow::TimeUnit::MICRO), {texts}, [&](std::int64_t row) {
        namespace chrono = std::chrono;
        const std::string text(text_at(*texts, row));
        std::tm parts{};
        parts.tm_mday = 1;
        const char* const end = ::strptime(text.c_str(), format.c_str(), &parts);
        const chrono::year_month_day day = chrono::year(parts.tm_year + 1900) / (parts.tm_mon + 1) / parts.tm_mday;
        if (end != text.c_str() + text.size() || !day.ok()) {
            throw data_error("\"" + text.substr(0, 100) + "\" is not a time in the format \"" + format + "\"");
        }
        const chrono::seconds time_of_day(parts.tm_hour * 3600 + parts.tm_min * 60 + parts.tm_sec - parts.tm_gmtoff);
        return chrono::microseconds(chrono::sys_days(day).time_since_epoch() + time_of_day).count();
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

COVEY_INLINE array_ptr match_like(const array_ptr& texts, std::string_view pattern) {
    const auto matches = [&](std::int64_t row) { return static_cast<std::uint8_t>(is_like(text_at(*texts, row), pattern)); };
    return convert(compute_rows<std::uint8_t>(arrow::uint8(), {texts}, matches), arrow::boolean(), lost_digits::refuse);
}

}  // namespace covey::data::detail
