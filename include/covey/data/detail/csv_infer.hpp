// Infers the type and the decimal point of a CSV column from its values.
#pragma once

#include <covey/data/detail/csv_rows.hpp>
#include <covey/data/detail/csv_values.hpp>
#include <covey/data/detail/long_numbers.hpp>
#include <covey/data/detail/value_kinds.hpp>

#include <arrow/type.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace covey::data::detail::csv {

/// Returns the decimal point that the options or the delimiter imply, or 0.
inline char implied_decimal_point(char delimiter, const csv_read_options& options) {
    if (options.decimal_point != 0) return options.decimal_point;
    if (options.thousands_separator == '.') return ',';
    return options.thousands_separator == ',' || delimiter == ',' ? '.' : '\0';
}

/// Notes how the values of one column are spelled.
class column_sample {
public:
    void add(const cell& field, const dialect& format, char thousands_separator) {
        const std::string_view text = trimmed(field.text);
        if (!field.quoted && !format.trims && text.size() != field.text.size() && m_padded.empty()) m_padded = excerpt(field.text);
        if (text.empty() && (field.quoted || (!format.trims && !field.text.empty()))) m_kinds.seen |= value_kinds::missing;
        if (text.empty()) return;
        m_has_text = true;
        m_has_unquoted = m_has_unquoted || !field.quoted;
        m_kinds.seen |= kind_of(text, thousands_separator);
    }

    bool has_text() const { return m_has_text; }
    bool has_unquoted_text() const { return m_has_unquoted; }
    /// Returns an example, or an empty string.
    const std::string& padded_value() const { return m_padded; }

    /// Returns the decimal point of the unambiguous numbers, or 0 if there are none.
    char decimal_point() const { return m_has_dot ? '.' : m_has_comma ? ',' : '\0'; }

    /// A number with another decimal point than the column's is a word.
    value_kinds kinds(const column_format& column) const {
        if (column.quotes_mark_text && m_has_text && !m_has_unquoted) return {value_kinds::quoted_text};
        value_kinds all = m_kinds;
        if ((m_has_comma && column.decimal_point == '.') || (m_has_dot && column.decimal_point == ',')) all.seen |= value_kinds::word;
        return all;
    }

private:
    unsigned kind_of(std::string_view text, char thousands_separator) {
        using kind = value_kinds::kind;
        if (is_null_word(text)) return kind::missing;
        if (const std::optional<number> found = scan_number(ungrouped(text, thousands_separator, m_scratch))) return kind_of(*found);
        if (parse_boolean(text)) return kind::boolean;
        if (const std::optional<timestamp> micros = parse_timestamp(text, arrow::TimeUnit::MICRO))
            return micros->has_zone ? kind::zoned_time : text.size() == 10 ? kind::date : kind::local_time;
        if (const std::optional<timestamp> nanos = parse_timestamp(text, arrow::TimeUnit::NANO))
            return unsigned{kind::nanoseconds} | (nanos->has_zone ? kind::zoned_time : kind::local_time);
        if (is_nan_or_infinity(text)) return kind::not_finite;
        // 1,234.5 counts as a number, so that reading it fails and names the option to set.
        return possible_thousands_separator(text) != 0 ? kind::scientific : kind::word;
    }

    unsigned kind_of(const number& found) {
        using kind = value_kinds::kind;
        constexpr std::size_t digits_max = decimal_digits_max + 1;
        if (found.has_exponent && !found.as_float<double>()) return kind::word;
        if (found.is_code()) return kind::code;
        if (found.exceeds_double() && !found.whole_as<std::int64_t>()) return kind::huge_integer;
        m_kinds.add(
            {0, static_cast<int>(std::min(found.whole.size(), digits_max)), static_cast<int>(std::min(found.fraction.size(), digits_max))});
        if (found.is_integer()) return found.exceeds_double() ? kind::large_integer : kind::integer;
        if (found.point != 0 && !found.is_ambiguous()) (found.point == ',' ? m_has_comma : m_has_dot) = true;
        if (found.has_exponent) return kind::scientific;
        return loses_digits_as_double(found.whole, found.fraction) ? kind::long_fraction : kind::fraction;
    }

    value_kinds m_kinds;
    bool m_has_dot = false;
    bool m_has_comma = false;
    bool m_has_text = false;
    bool m_has_unquoted = false;
    std::string m_padded;
    std::string m_scratch;
};

}  // namespace covey::data::detail::csv
