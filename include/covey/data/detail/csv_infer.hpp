// Infers the type and the decimal point of a CSV column from a sample.
#pragma once

#include <covey/data/detail/csv_rows.hpp>
#include <covey/data/detail/csv_values.hpp>
#include <covey/data/detail/long_numbers.hpp>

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

/// Counts how the values of one column are spelled.
class column_sample {
public:
    void add(const cell& field, char thousands_separator) {
        const std::string_view text = trimmed(field.text);
        m_has_quoted = m_has_quoted || field.quoted;
        if (text.empty()) return;
        m_has_unquoted = m_has_unquoted || !field.quoted;
        if (!field.quoted && text.size() != field.text.size() && m_padded.empty()) m_padded = excerpt(field.text);
        m_has_text = true;
        m_has_escaped_null = m_has_escaped_null || (!field.quoted && text == "\\N");
        if (field.quoted && m_needless_quotes.empty() && field.text.find_first_of("\t\r\n\"") == npos)
            m_needless_quotes = excerpt(field.text);
        if (field.quoted && !m_quotes_rows) m_quotes_rows = field.text.find('\n') != npos && field.text.find('\t') != npos;
        if (is_null_word(text)) return;
        ++m_values;
        if (const std::optional<number> found = scan_number(ungrouped(text, thousands_separator, m_scratch))) {
            add_number(*found);
        } else if (parse_boolean(text)) {
            ++m_booleans;
        } else if (const std::optional<timestamp> micros = parse_timestamp(text, arrow::TimeUnit::MICRO)) {
            ++(micros->has_zone ? m_zoned_times : text.size() == 10 ? m_dates : m_local_times);
        } else if (const std::optional<timestamp> nanos = parse_timestamp(text, arrow::TimeUnit::NANO)) {
            ++(nanos->has_zone ? m_zoned_times : m_local_times);
            m_unit = arrow::TimeUnit::NANO;
        } else if (is_nan_or_infinity(text) || possible_thousands_separator(text) != 0) {
            // 1,234.5 counts as a number, so that reading it fails and names the option to set.
            ++m_other_numbers;
        } else if (field.quoted && !m_has_paragraph) {
            m_has_paragraph = text.find('\n') != npos;
        }
    }

    bool has_text() const { return m_has_text; }
    bool has_unquoted_text() const { return m_has_unquoted; }
    /// Return an example, or an empty string. @{
    const std::string& padded_value() const { return m_padded; }
    const std::string& long_number() const { return m_long_number; }
    const std::string& needless_quotes() const { return m_needless_quotes; }  ///< if tabs separate the fields
    /// @}
    /// Returns true if a quoted value has several lines and a tab.
    bool quotes_rows() const { return m_quotes_rows; }
    bool has_escaped_null() const { return m_has_escaped_null; }

    /// Returns the decimal point that most unambiguous numbers have, or 0 if there are none.
    char decimal_point() const { return m_with_comma > m_with_dot ? ',' : m_with_dot > 0 ? '.' : '\0'; }

    /// Returns the type, which is null if every field is empty.
    type_ptr type(char point) const {
        if (!m_has_text && !m_has_quoted) return arrow::null();
        const std::int64_t reals = (point == ',' ? m_with_comma : m_with_dot) + m_other_numbers;
        if (prevails(m_integers + reals)) {
            if (m_has_code || (reals > 0 && m_exceeds_double)) return arrow::utf8();
            return reals > 0 ? arrow::float64() : arrow::int64();
        }
        if (prevails(m_booleans)) return arrow::boolean();
        if (prevails(m_dates + m_local_times)) return m_local_times == 0 ? arrow::date32() : arrow::timestamp(m_unit);
        return prevails(m_zoned_times) ? arrow::timestamp(m_unit, "UTC") : arrow::utf8();
    }

private:
    void add_number(const number& found) {
        if (found.has_exponent && !found.as_float<double>()) return;
        m_has_code = m_has_code || found.is_code();
        if (found.is_integer()) {
            ++m_integers;
            if (!found.exceeds_double()) return;
            m_exceeds_double = true;
            m_has_code = m_has_code || !found.whole_as<std::int64_t>();
        } else {
            if (m_long_number.empty() && !found.has_exponent && loses_digits_as_double(found.whole, found.fraction))
                m_long_number = found.text;
            ++(found.point == 0 || found.is_ambiguous() ? m_other_numbers : found.point == ',' ? m_with_comma : m_with_dot);
        }
    }

    /// Returns true if all values are of one kind, or all but a few strays. Reading reports those, which widening to text would hide.
    bool prevails(std::int64_t count) const {
        const std::int64_t strays = m_values - count;
        // Two values do not outweigh text of several lines, which is hardly a typing error.
        const std::int64_t count_min = m_has_paragraph ? 3 : 2;
        return count > 0 && (strays == 0 || (count >= count_min && strays <= std::max<std::int64_t>(1, m_values / 20)));
    }

    std::int64_t m_values = 0;  ///< neither empty nor a null word
    std::int64_t m_integers = 0;
    std::int64_t m_with_dot = 0;
    std::int64_t m_with_comma = 0;
    std::int64_t m_other_numbers = 0;  ///< not integers, and no evidence of the decimal point
    std::int64_t m_booleans = 0;
    std::int64_t m_dates = 0;
    std::int64_t m_local_times = 0;
    std::int64_t m_zoned_times = 0;
    arrow::TimeUnit::type m_unit = arrow::TimeUnit::MICRO;
    bool m_has_text = false;
    bool m_has_quoted = false;
    bool m_has_unquoted = false;
    bool m_has_paragraph = false;
    bool m_has_code = false;
    bool m_exceeds_double = false;
    bool m_has_escaped_null = false;
    bool m_quotes_rows = false;
    std::string m_needless_quotes;
    std::string m_padded;
    std::string m_long_number;
    std::string m_scratch;
};

}  // namespace covey::data::detail::csv
