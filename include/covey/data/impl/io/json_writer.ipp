// Encoding batches as JSON Lines, for which Arrow has no writer. Dates, times, decimals and UUIDs become strings, and maps become arrays
// of {"key", "value"} objects. NaN, Infinity and -Infinity are written as these words, which Arrow and Python read.
#pragma once

#include <covey/data/detail/format.hpp>

#include <arrow/io/interfaces.h>
#include <arrow/util/utf8.h>

#include <array>
#include <charconv>
#include <cmath>
#include <functional>

namespace covey::data::detail::io {

/// Appends the value of one row.
using json_encoder = std::function<void(std::int64_t row, std::string& out)>;

inline void append_json_string(std::string_view text, std::string& out) {
    out += '"';
    std::size_t copied = 0;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto c = static_cast<unsigned char>(text[i]);
        if (c >= 0x20 && c != '"' && c != '\\') continue;
        out.append(text.substr(copied, i - copied)) += '\\';
        copied = i + 1;
        switch (c) {
            case '"':
            case '\\': out += text[i]; break;
            case '\n': out += 'n'; break;
            case '\r': out += 'r'; break;
            case '\t': out += 't'; break;
            default: out.append(c < 16 ? "u000" : "u001") += "0123456789abcdef"[c % 16];
        }
    }
    out.append(text.substr(copied)) += '"';
}

template <class Number>
void append_json_number(Number value, std::string& out) {
    if constexpr (std::is_floating_point_v<Number>) {
        if (!std::isfinite(value)) {
            out += std::isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity";
            return;
        }
    }
    std::array<char, 32> digits{};
    const std::string_view text(digits.data(), std::to_chars(digits.data(), digits.data() + digits.size(), value).ptr);
    out += text;
    // A whole number must not be read back as an integer.
    if (std::is_floating_point_v<Number> && text.find_first_of(".e") == std::string_view::npos) out += ".0";
}

inline json_encoder make_json_encoder(const array_ptr& values, const std::string& column);

template <class Array>
json_encoder number_encoder(const array_ptr& values, const std::string& column) {
    const auto numbers =
        std::static_pointer_cast<Array>(cast_column(values, arrow::TypeTraits<typename Array::TypeClass>::type_singleton(), column));
    return [numbers](std::int64_t row, std::string& out) { append_json_number(numbers->Value(row), out); };
}

template <class Array>
json_encoder string_encoder(const array_ptr& values, const std::string& column) {
    arrow::util::InitializeUTF8();
    return [strings = std::static_pointer_cast<Array>(values), column](std::int64_t row, std::string& out) {
        const std::string_view text = strings->GetView(row);
        if (!arrow::util::ValidateUTF8(text)) {
            throw data_error("column \"" + column + "\" has text that is not UTF-8, which JSON cannot hold; convert it, or write Parquet");
        }
        append_json_string(text, out);
    };
}

template <class Array>
json_encoder list_encoder(const array_ptr& values, const std::string& column) {
    const auto lists = std::static_pointer_cast<Array>(values);
    return [lists, element = make_json_encoder(lists->values(), column)](std::int64_t row, std::string& out) {
        out += '[';
        for (std::int64_t i = 0; i < lists->value_length(row); ++i) {
            if (i > 0) out += ',';
            element(lists->value_offset(row) + i, out);
        }
        out += ']';
    };
}

inline json_encoder object_encoder(const arrow::FieldVector& fields, const arrow::ArrayVector& values, const std::string& prefix) {
    std::vector<std::pair<std::string, json_encoder>> members;
    for (std::size_t i = 0; i < fields.size(); ++i) {
        std::string key = i == 0 ? "" : ",";
        append_json_string(fields[i]->name(), key);
        members.emplace_back(key + ":", make_json_encoder(values[i], prefix + fields[i]->name()));
    }
    return [members = std::move(members)](std::int64_t row, std::string& out) {
        out += '{';
        for (const auto& [key, value] : members) value(row, out += key);
        out += '}';
    };
}

inline json_encoder non_null_encoder(const array_ptr& values, const std::string& column) {
    const arrow::Type::type id = values->type_id();
    if (arrow::is_signed_integer(id)) return number_encoder<arrow::Int64Array>(values, column);
    if (arrow::is_unsigned_integer(id)) return number_encoder<arrow::UInt64Array>(values, column);
    if (arrow::is_temporal(id) || arrow::is_decimal(id) || is_uuid(*values->type())) {
        return string_encoder<arrow::StringArray>(cast_column(values, arrow::utf8(), column), column);
    }
    switch (id) {
        case arrow::Type::NA: return [](std::int64_t, std::string& out) { out += "null"; };
        case arrow::Type::BOOL:
            return [flags = std::static_pointer_cast<arrow::BooleanArray>(values)](std::int64_t row, std::string& out) {
                out += flags->Value(row) ? "true" : "false";
            };
        case arrow::Type::HALF_FLOAT:
        case arrow::Type::FLOAT: return number_encoder<arrow::FloatArray>(values, column);
        case arrow::Type::DOUBLE: return number_encoder<arrow::DoubleArray>(values, column);
        case arrow::Type::STRING: return string_encoder<arrow::StringArray>(values, column);
        case arrow::Type::LARGE_STRING: return string_encoder<arrow::LargeStringArray>(values, column);
        case arrow::Type::LIST:
        case arrow::Type::MAP: return list_encoder<arrow::ListArray>(values, column);
        case arrow::Type::LARGE_LIST: return list_encoder<arrow::LargeListArray>(values, column);
        case arrow::Type::FIXED_SIZE_LIST: return list_encoder<arrow::FixedSizeListArray>(values, column);
        case arrow::Type::STRUCT:
            return object_encoder(values->type()->fields(), static_cast<const arrow::StructArray&>(*values).fields(), column + ".");
        default:
            throw data_error("column \"" + column + "\" has the type " + values->type()->ToString() +
                             ", which JSON cannot hold; convert it, leave it out, or write Parquet");
    }
}

inline json_encoder make_json_encoder(const array_ptr& values, const std::string& column) {
    json_encoder value = non_null_encoder(values, column);
    if (values->null_count() == 0) return value;
    return [values, value = std::move(value)](std::int64_t row, std::string& out) {
        if (values->IsNull(row)) {
            out += "null";
        } else {
            value(row, out);
        }
    };
}

inline json_encoder row_encoder(const batch& rows) {
    const batch plain = plain_batch(rows);
    return object_encoder(plain->schema()->fields(), plain->columns(), "");
}

class json_writer final : public batch_writer {
public:
    /// Throws if a column has a type that JSON cannot hold.
    json_writer(stream_ptr to, const arrow::Schema& schema) : m_to(std::move(to)) { row_encoder(empty_batch(plain_schema(schema))); }

    void write(const batch& rows) override {
        const json_encoder encode_row = row_encoder(rows);
        for (std::int64_t row = 0; row < rows->num_rows(); ++row) {
            encode_row(row, m_text);
            m_text += '\n';
            if (m_text.size() >= flush_bytes) flush();
        }
    }

    void finish() override { flush(); }

private:
    static constexpr std::size_t flush_bytes = 128 << 10;

    void flush() {
        check(m_to->Write(m_text));
        m_text.clear();
    }

    stream_ptr m_to;
    std::string m_text;
};

}  // namespace covey::data::detail::io
