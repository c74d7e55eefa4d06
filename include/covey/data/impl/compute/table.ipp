#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/rows.hpp>

#include <arrow/scalar.h>
#include <arrow/type_traits.h>

#include <algorithm>

namespace covey::data {

namespace detail {

inline bool starts_character(char byte) noexcept { return (static_cast<unsigned char>(byte) & 0xC0U) != 0x80U; }

inline std::size_t width_of(const std::string& text) {
    return static_cast<std::size_t>(std::count_if(text.begin(), text.end(), starts_character));
}

/// Escapes what a terminal would act on, and with `is_binary` all that is not ASCII.
inline std::string printable(std::string_view text, bool is_binary) {
    constexpr std::size_t width_max = 60;
    constexpr std::string_view digits = "0123456789abcdef";
    std::string shown;
    std::size_t width = 0;
    for (std::size_t i = 0; i < text.size(); ++i) {
        if ((is_binary || starts_character(text[i])) && ++width > width_max) return shown + "...";
        const bool is_c1 = !is_binary && text[i] == '\xC2' && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0;
        const auto byte = static_cast<unsigned char>(text[is_c1 ? ++i : i]);
        if (byte == '\n') {
            shown += "\\n";
        } else if (is_c1 || byte < 0x20 || byte == 0x7F || (is_binary && byte > 0x7F)) {
            shown += {'\\', 'x', digits[byte / 16], digits[byte % 16]};
        } else {
            shown += text[i];
        }
    }
    return shown;
}

inline std::string cell_text(const arrow::Array& column, std::int64_t row) {
    constexpr std::int64_t elements_max = 20;
    if (column.IsNull(row)) return "null";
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
    std::vector<std::string> lines(static_cast<std::size_t>(rows->num_rows()) + 1);
    for (int c = 0; c < rows->num_columns(); ++c) {
        std::vector<std::string> cells{detail::printable(rows->column_name(c), false)};
        for (std::int64_t r = 0; r < rows->num_rows(); ++r) cells.push_back(detail::cell_text(*rows->column(c), r));
        std::size_t width = 0;
        for (const std::string& cell : cells) width = std::max(width, detail::width_of(cell));
        for (std::size_t r = 0; r < cells.size(); ++r) {
            lines[r] += cells[r];
            if (c + 1 < rows->num_columns()) lines[r].append(width + 2 - detail::width_of(cells[r]), ' ');
        }
    }
    std::string text;
    for (const std::string& line : lines) text += line + "\n";
    return text;
}

}  // namespace covey::data
