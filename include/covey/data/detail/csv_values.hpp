// Recognizes the spelling of a CSV value. All functions take text without surrounding spaces.
#pragma once

#include <covey/data/detail/csv_dialect.hpp>

#include <arrow/util/value_parsing.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <optional>
#include <string>
#include <string_view>

namespace covey::data::detail::csv {

/// Returns true for the words that mean null in a column that is not text.
inline bool is_null_word(std::string_view text) {
    constexpr std::array<std::string_view, 8> words{"NA", "N/A", "n/a", "#N/A", "null", "NULL", "None", "\\N"};
    return text.size() <= 4 && !text.empty() && !is_digit(text[0]) && std::find(words.begin(), words.end(), text) != words.end();
}

inline std::string_view without_sign(std::string_view text) { return text.substr(text.starts_with('-') || text.starts_with('+') ? 1 : 0); }
inline std::string_view without_plus(std::string_view text) { return text.substr(text.starts_with('+') ? 1 : 0); }

inline bool is_nan_or_infinity(std::string_view text) {
    constexpr std::array<std::string_view, 8> words{"nan", "NaN", "NAN", "inf", "Inf", "INF", "infinity", "Infinity"};
    return std::find(words.begin(), words.end(), without_sign(text)) != words.end();
}

inline std::string_view leading_digits(std::string_view text) {
    std::size_t count = 0;
    while (count < text.size() && is_digit(text[count])) ++count;
    return text.substr(0, count);
}

/// A number in decimal notation, without thousands separators.
struct number {
    std::string_view text{};
    std::string_view whole{};     ///< the digits before the point
    std::string_view fraction{};  ///< the digits after it
    char point = 0;               ///< '.', ',' or 0
    bool has_exponent = false;

    bool is_integer() const { return point == 0 && !has_exponent; }
    /// Returns true if the point could also separate thousands, as in 1.234.
    bool is_ambiguous() const { return fraction.size() == 3 && !has_exponent && !whole.empty() && whole.size() <= 3 && whole[0] != '0'; }
    /// Returns true for identifiers that a conversion would damage, such as 007 and +4930123456.
    bool is_code() const { return (whole.size() > 1 && whole[0] == '0') || (text[0] == '+' && is_integer() && whole.size() >= 7); }

    /// Returns the part before the point, unless it is out of range.
    template <class Integer>
    std::optional<Integer> whole_as() const {
        Integer value{};
        const char* const begin = whole.data() - (text[0] == '-' ? 1 : 0);
        if (std::from_chars(begin, whole.data() + whole.size(), value).ec != std::errc{}) return std::nullopt;
        return value;
    }
    /// Returns true for an integer beyond the range in which a double holds every integer.
    bool exceeds_double() const {
        if (!is_integer() || whole.size() <= 15) return false;
        constexpr std::int64_t exact_max = std::int64_t{1} << 53;
        const std::optional<std::int64_t> value = whole_as<std::int64_t>();
        return !value || *value > exact_max || *value < -exact_max;
    }
    /// Returns the nearest value, unless it is out of range.
    template <class Float>
    std::optional<Float> as_float() const {
        Float value{};
        const std::string_view digits = without_plus(text);
        if (!arrow::internal::StringToFloat(digits.data(), digits.size(), point == 0 ? '.' : point, &value)) return std::nullopt;
        return std::isfinite(value) ? std::optional(value) : std::nullopt;
    }
};

inline std::optional<number> scan_number(std::string_view text) {
    std::string_view rest = without_sign(text);
    number found{.text = text, .whole = leading_digits(rest)};
    rest.remove_prefix(found.whole.size());
    if (rest.starts_with('.') || rest.starts_with(',')) {
        found.point = rest[0];
        found.fraction = leading_digits(rest.substr(1));
        rest.remove_prefix(1 + found.fraction.size());
    }
    if (found.whole.empty() && found.fraction.empty()) return std::nullopt;
    if (rest.empty()) return found;
    if (rest[0] != 'e' && rest[0] != 'E') return std::nullopt;
    rest = without_sign(rest.substr(1));
    if (rest.empty() || leading_digits(rest).size() != rest.size()) return std::nullopt;
    found.has_exponent = true;
    return found;
}

/// Returns the text without the separators between leading groups of three digits. The result may refer to `scratch`.
inline std::string_view ungrouped(std::string_view text, char separator, std::string& scratch) {
    if (separator == 0) return text;
    const auto separator_size = [separator](std::string_view rest) -> std::size_t {
        if (rest.starts_with(separator)) return 1;
        if (separator != ' ') return 0;
        return rest.starts_with("\xC2\xA0") ? 2 : rest.starts_with("\xE2\x80\xAF") ? 3 : 0;
    };
    std::string_view rest = without_sign(text);
    const std::string_view first = leading_digits(rest);
    if (first.empty() || first.size() > 3 || first[0] == '0') return text;
    rest.remove_prefix(first.size());
    if (separator_size(rest) == 0) return text;
    scratch = text.substr(0, text.size() - rest.size());
    while (const std::size_t size = separator_size(rest)) {
        const std::string_view group = leading_digits(rest.substr(size));
        if (group.size() != 3) return text;
        scratch += group;
        rest.remove_prefix(size + group.size());
    }
    scratch += rest;
    return scratch;
}

/// Returns the thousands separator with which the text would be a number, or 0.
inline char possible_thousands_separator(std::string_view text) {
    std::string scratch;
    for (const char separator : {',', '.', '\'', ' '}) {
        const std::string_view plain = ungrouped(text, separator, scratch);
        if (plain.size() == text.size()) continue;
        const std::optional<number> found = scan_number(plain);
        // Digits in groups with plain spaces are more often a telephone number.
        if (found && (separator != ' ' || found->point != 0 || text.find(' ') == npos)) return separator;
    }
    return 0;
}

/// Accepts true and false in any letter case, 1 and 0.
inline std::optional<bool> parse_boolean(std::string_view text) {
    bool value = false;
    if (!arrow::internal::ParseValue<arrow::BooleanType>(text.data(), text.size(), &value)) return std::nullopt;
    return value;
}

struct timestamp {
    std::int64_t count = 0;
    bool has_zone = false;
};

/// Accepts an ISO 8601 date, with or without a time.
inline std::optional<timestamp> parse_timestamp(std::string_view text, arrow::TimeUnit::type unit) {
    timestamp value;
    if (!arrow::internal::ParseTimestampISO8601(text.data(), text.size(), unit, &value.count, &value.has_zone)) return std::nullopt;
    return value;
}

/// Returns true for a number, boolean or timestamp, which is unlikely to be a column name.
inline bool looks_like_data(std::string_view text) {
    return scan_number(text) || parse_boolean(text) || parse_timestamp(text, arrow::TimeUnit::MICRO);
}

}  // namespace covey::data::detail::csv
