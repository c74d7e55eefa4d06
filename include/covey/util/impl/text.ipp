#pragma once

#include <covey/util/text.hpp>

#include <algorithm>

namespace covey::util {

COVEY_INLINE bool has_control(std::string_view text) noexcept {
    return std::any_of(text.begin(), text.end(), [](unsigned char c) { return c < 0x20 || c == 0x7f; });
}

COVEY_INLINE std::string printable(std::string_view text, std::size_t max_bytes) {
    std::string shown;
    while (shown.size() < text.size()) {
        const std::size_t length = printable_length(text.substr(shown.size()));
        if (shown.size() + std::max<std::size_t>(length, 1) > max_bytes) break;
        shown += length != 0 ? text.substr(shown.size(), length) : "?";
    }
    return shown;
}

COVEY_INLINE std::size_t width_of(std::string_view text) noexcept {
    return static_cast<std::size_t>(std::count_if(text.begin(), text.end(), [](char c) { return (c & 0xc0) != 0x80; }));
}

COVEY_INLINE std::vector<std::string> align_columns(std::vector<std::vector<std::string>> rows) {
    std::vector<std::size_t> widths;
    for (std::vector<std::string>& row : rows) {
        widths.resize(std::max(widths.size(), row.size()));
        for (std::size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], width_of(row[i] = printable(row[i])));
    }
    std::vector<std::string> lines;
    for (const std::vector<std::string>& row : rows) {
        std::string& line = lines.emplace_back();
        for (std::size_t i = 0; i < row.size(); ++i) line.append(i == 0 ? 0 : widths[i - 1] + 2 - width_of(row[i - 1]), ' ').append(row[i]);
    }
    return lines;
}

}  // namespace covey::util
