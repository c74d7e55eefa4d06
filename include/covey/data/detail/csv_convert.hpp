// Converts a column of parsed CSV rows to an array. Arrow's csv::Converter stops at the first bad value and accepts 007 and 0xFF as
// numbers, so this applies Arrow's value parsers to one cell at a time.
#pragma once

#include <covey/data/detail/csv_rows.hpp>
#include <covey/data/detail/csv_values.hpp>

#include <arrow/array/util.h>
#include <arrow/buffer.h>
#include <arrow/util/bit_util.h>
#include <arrow/util/decimal.h>
#include <arrow/util/value_parsing.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

namespace covey::data::detail::csv {

/// How to convert one column.
struct conversion {
    std::size_t index = 0;  ///< of the field in a record
    std::string name{};
    type_ptr type{};
    bool declared = false;  ///< the user has chosen the type, so 007 may become 7 and a large integer may be rounded
    bool nullable = true;   ///< if not, an empty text field is an empty string
    char decimal_point = 0;
    char thousands_separator = 0;
    bool keep_spaces = false;
    bool has_escaped_nulls = false;  ///< an unquoted \N is null, even in text
};

/// Converts one column, and rejects the rows whose values do not fit. The array is only usable if it rejects none.
class column_converter {
public:
    column_converter(parsed_rows& rows, const conversion& how) : m_rows(&rows), m_how(&how), m_length(rows.size()) {}

    /// Returns strings for a type that has no parser here.
    array_ptr convert() {
        switch (m_how->type->id()) {
            case arrow::Type::NA: return nulls();
            case arrow::Type::BOOL: return values<bool>(parse_boolean);
            case arrow::Type::INT8: return integers<std::int8_t>();
            case arrow::Type::INT16: return integers<std::int16_t>();
            case arrow::Type::INT32: return integers<std::int32_t>();
            case arrow::Type::INT64:
            case arrow::Type::DURATION: return integers<std::int64_t>();
            case arrow::Type::UINT8: return integers<std::uint8_t>();
            case arrow::Type::UINT16: return integers<std::uint16_t>();
            case arrow::Type::UINT32: return integers<std::uint32_t>();
            case arrow::Type::UINT64: return integers<std::uint64_t>();
            case arrow::Type::FLOAT: return floats<float>();
            case arrow::Type::DOUBLE: return floats<double>();
            case arrow::Type::DECIMAL128: return decimals();
            case arrow::Type::DATE32: return temporals<arrow::Date32Type>();
            case arrow::Type::DATE64: return temporals<arrow::Date64Type>();
            case arrow::Type::TIME32: return temporals<arrow::Time32Type>();
            case arrow::Type::TIME64: return temporals<arrow::Time64Type>();
            case arrow::Type::TIMESTAMP: return timestamps();
            default: return strings();
        }
    }

private:
    using buffer_ptr = std::shared_ptr<arrow::Buffer>;

    static buffer_ptr allocate(std::int64_t bytes) { return value_of(arrow::AllocateBuffer(bytes)); }
    buffer_ptr bitmap() const { return value_of(arrow::AllocateEmptyBitmap(m_length)); }

    array_ptr strings() {
        const auto text_of = [this](const cell& field) { return field.quoted || m_how->keep_spaces ? field.text : trimmed(field.text); };
        std::size_t bytes = 0;
        m_rows->for_each(m_how->index, [&](const cell& field) { bytes += text_of(field).size(); });
        const buffer_ptr valid = bitmap();
        const buffer_ptr offsets = allocate((m_length + 1) * 4);
        const buffer_ptr characters = allocate(static_cast<std::int64_t>(bytes));
        auto* const ends = offsets->mutable_data_as<std::int32_t>();
        ends[0] = 0;
        std::int64_t row = 0;
        m_rows->for_each(m_how->index, [&](const cell& field) {
            std::string_view text = text_of(field);
            if (m_how->has_escaped_nulls && !field.quoted && text == "\\N") text = {};
            if (!text.empty() || field.quoted || !m_how->nullable) arrow::bit_util::SetBit(valid->mutable_data(), row);
            text.copy(characters->mutable_data_as<char>() + ends[row], text.size());
            ends[row + 1] = ends[row] + static_cast<std::int32_t>(text.size());
            ++row;
        });
        return arrow::MakeArray(arrow::ArrayData::Make(arrow::utf8(), m_length, {valid, offsets, characters}));
    }

    array_ptr nulls() {
        m_rows->for_each(m_how->index, [this](const cell& field) {
            if (const std::string_view text = trimmed(field.text); !text.empty() && !is_null_word(text)) reject(text);
        });
        return value_of(arrow::MakeArrayOfNull(m_how->type, m_length));
    }

    /// `parse` maps text to an optional value.
    template <class Value, class Parse>
    array_ptr values(const Parse& parse) {
        constexpr bool is_bit = std::is_same_v<Value, bool>;
        const buffer_ptr valid = bitmap();
        const buffer_ptr data = is_bit ? bitmap() : allocate(m_length * static_cast<std::int64_t>(sizeof(Value)));
        std::int64_t row = 0;
        m_rows->for_each(m_how->index, [&](const cell& field) {
            std::optional<Value> value;
            if (const std::string_view text = trimmed(field.text); !text.empty() && !is_null_word(text)) {
                value = parse(text);
                if (!value) reject(text);
            }
            if (value) arrow::bit_util::SetBit(valid->mutable_data(), row);
            if constexpr (is_bit) {
                arrow::bit_util::SetBitTo(data->mutable_data(), row, value.value_or(false));
            } else {
                data->mutable_data_as<Value>()[row] = value.value_or(Value{});
            }
            ++row;
        });
        return arrow::MakeArray(arrow::ArrayData::Make(m_how->type, m_length, {valid, data}));
    }

    std::optional<number> read_number(std::string_view text) {
        const std::optional<number> found = scan_number(ungrouped(text, m_how->thousands_separator, m_scratch));
        if (!found || (found->is_code() && !m_how->declared)) return std::nullopt;
        const bool is_clear =
            found->point == 0 || (m_how->decimal_point == 0 ? !found->is_ambiguous() : found->point == m_how->decimal_point);
        return is_clear ? found : std::nullopt;
    }

    template <class Integer>
    array_ptr integers() {
        return values<Integer>([this](std::string_view text) -> std::optional<Integer> {
            Integer plain{};  // most values are just digits, with no leading zero
            const auto [end, failure] = std::from_chars(std::to_address(text.begin()), std::to_address(text.end()), plain);
            if (text[0] > '0' && failure == std::errc() && end == std::to_address(text.end())) return plain;
            const std::optional<number> found = read_number(text);
            if (!found || found->has_exponent || found->fraction.find_first_not_of('0') != npos) return std::nullopt;
            return found->whole_as<Integer>();
        });
    }

    template <class Float>
    array_ptr floats() {
        return values<Float>([this](std::string_view text) -> std::optional<Float> {
            if (const std::optional<number> found = read_number(text)) {
                return found->exceeds_double() && !m_how->declared ? std::nullopt : found->as_float<Float>();
            }
            Float value{};
            text = without_plus(text);
            if (!is_nan_or_infinity(text) || !arrow::internal::StringToFloat(text.data(), text.size(), '.', &value)) return std::nullopt;
            return value;
        });
    }

    array_ptr decimals() {
        const auto& type = static_cast<const arrow::Decimal128Type&>(*m_how->type);
        return values<arrow::Decimal128>([&](std::string_view text) -> std::optional<arrow::Decimal128> {
            constexpr std::int32_t digits_max = arrow::Decimal128Type::kMaxPrecision;
            const std::optional<number> found = read_number(text);
            if (!found) return std::nullopt;
            std::string digits(found->text);
            std::replace(digits.begin(), digits.end(), ',', '.');
            arrow::Decimal128 value;
            std::int32_t precision = 0;
            std::int32_t scale = 0;
            if (!arrow::Decimal128::FromString(digits, &value, &precision, &scale).ok()) return std::nullopt;
            const std::int64_t shift = std::int64_t{type.scale()} - scale;
            if (std::abs(shift) > digits_max || precision + std::max<std::int64_t>(shift, 0) > digits_max) return std::nullopt;
            const arrow::Result<arrow::Decimal128> scaled = value.Rescale(scale, type.scale());
            return scaled.ok() && scaled->FitsInPrecision(type.precision()) ? std::optional(*scaled) : std::nullopt;
        });
    }

    template <class Type>
    array_ptr temporals() {
        using value_type = typename Type::c_type;
        return values<value_type>([this](std::string_view text) -> std::optional<value_type> {
            value_type value{};
            if (!arrow::internal::ParseValue(static_cast<const Type&>(*m_how->type), text.data(), text.size(), &value)) return std::nullopt;
            return value;
        });
    }

    array_ptr timestamps() {
        const auto& type = static_cast<const arrow::TimestampType&>(*m_how->type);
        return values<std::int64_t>([&type](std::string_view text) -> std::optional<std::int64_t> {
            const std::optional<timestamp> found = parse_timestamp(text, type.unit());
            if (!found || found->has_zone == type.timezone().empty()) return std::nullopt;
            return found->count;
        });
    }

    /// Returns why a value does not fit if that is not obvious, and the option that would help.
    std::string explain(std::string_view text) const {
        const arrow::DataType& type = *m_how->type;
        if (type.id() == arrow::Type::TIMESTAMP) {
            const bool has_zone = !static_cast<const arrow::TimestampType&>(type).timezone().empty();
            return std::string(" (ISO 8601 ") + (has_zone ? "with" : "without") + " a UTC offset); correct it";
        }
        if (arrow::is_date(type.id())) return " (YYYY-MM-DD); correct it";
        if (!arrow::is_numeric(type.id()) && !arrow::is_decimal(type.id())) return "; correct it";
        const std::optional<number> found = scan_number(text);
        const char separator = possible_thousands_separator(text);
        if (found && found->is_code() && !m_how->declared) return " without losing its leading zero or plus sign; correct it";
        if (found && found->exceeds_double()) return " because it has too many digits; correct it";
        if (found && found->is_ambiguous() && found->point != m_how->decimal_point && separator != m_how->thousands_separator) {
            return " because it is ambiguous; set csv.decimal_point or csv.thousands_separator to " + literal(separator);
        }
        if (!found && separator != 0 && separator != m_how->thousands_separator)
            return "; set csv.thousands_separator to " + literal(separator);
        if (found && found->point != 0 && m_how->decimal_point != 0 && found->point != m_how->decimal_point) {
            return " with the decimal point " + literal(m_how->decimal_point) + "; correct it, set csv.decimal_point";
        }
        return "; correct it";
    }

    void reject(std::string_view text) {
        const std::string remedy = explain(text);
        // An inferred type holds every value, so one that is not declared either is that of an append's output.
        const bool is_of_output = !m_how->declared && remedy.ends_with("correct it");
        m_rows->reject("the value " + excerpt(text) + " in column " + excerpt(m_how->name) + " cannot be read as " +
                       m_how->type->ToString() + remedy +
                       (is_of_output ? ". An append keeps its output's types; to change one, write with `overwrite` and column_types"
                                     : ", or give the column another type in column_types, such as " + excerpt(m_how->name + "=string")));
    }

    parsed_rows* m_rows;
    const conversion* m_how;
    std::int64_t m_length;
    std::string m_scratch;
};

}  // namespace covey::data::detail::csv
