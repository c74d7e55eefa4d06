#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/rows.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <arrow/scalar.h>
#include <arrow/type_traits.h>

#include <algorithm>

namespace covey::data {

namespace detail {

/// Escapes what a terminal would act on, and with `is_binary` all that is not ASCII.
inline std::string printable(std::string_view text, bool is_binary) {
    constexpr std::size_t width_max = 60;
    std::string shown;
    for (std::size_t width = 0; !text.empty(); ++width) {
        if (width == width_max) return shown + "...";
        const std::string_view next = is_binary ? text.substr(0, 1) : text;
        if (const std::size_t length = util::printable_length(next); length != 0) {
            shown += text.substr(0, length);
            text.remove_prefix(length);
            continue;
        }
        if (char32_t code = 0; util::decode_utf8(next, code) == 2) text.remove_prefix(1);  // a C1 control, whose second byte is its code
        shown += text[0] == '\n' ? "\\n" : "\\x" + util::to_hex(text.substr(0, 1));
        text.remove_prefix(1);
    }
    return shown;
}

inline std::string cell_text(const arrow::Array& column, std::int64_t row) {
    constexpr std::int64_t elements_max = 20;
    if (column.IsNull(row)) return "null";
    if (column.type_id() == arrow::Type::DECIMAL128 || is_uuid(*column.type()))
        return cell_text(*cast_column(column.Slice(row, 1), arrow::utf8(), {}), 0);
    const std::shared_ptr<arrow::Scalar> value = value_of(column.GetScalar(row));
    const arrow::Type::type id = column.type_id();
    if (arrow::is_base_binary_like(id) || id == arrow::Type::FIXED_SIZE_BINARY) {
        return printable(static_cast<const arrow::BaseBinaryScalar&>(*value).view(), !arrow::is_string(id));
    }
    std::string parts;
    if (arrow::is_list_like(id)) {
        const arrow::Array& elements = *static_cast<const arrow::BaseListScalar&>(*value).value;
        for (std::int64_t i = 0; i < std::min(elements.length(), elements_max); ++i) parts += (i == 0 ? "" : ", ") + cell_text(elements, i);
        return printable("[" + parts + (elements.length() > elements_max ? ", ...]" : "]"), false);
    }
    if (id != arrow::Type::STRUCT) return printable(value->ToString(), false);
    for (int i = 0; i < column.num_fields(); ++i) {
        parts += (i == 0 ? "" : ", ") + column.type()->field(i)->name() + ": ";
        parts += cell_text(*static_cast<const arrow::StructArray&>(column).field(i), row);
    }
    return printable("{" + parts + "}", false);
}

}  // namespace detail

COVEY_INLINE std::string to_table(const batch& rows) {
    std::vector<std::vector<std::string>> cells(static_cast<std::size_t>(rows->num_rows()) + 1);
    for (int c = 0; c < rows->num_columns(); ++c) {
        cells[0].push_back(detail::printable(rows->column_name(c), false));
        for (std::size_t r = 1; r < cells.size(); ++r)
            cells[r].push_back(detail::cell_text(*rows->column(c), static_cast<std::int64_t>(r - 1)));
    }
    std::string text;
    for (const std::string& line : util::align_columns(std::move(cells))) text += line + "\n";
    return text;
}

}  // namespace covey::data
