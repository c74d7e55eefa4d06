// The lines of a key file, however an editor saved it.
#pragma once

#include <covey/core/detail/setting_text.hpp>

namespace covey::net::detail {

struct key_line {
    std::size_t number = 0;  ///< from 1
    std::string_view text;
};

/// Narrows UTF-16 with a byte order mark in place, so that no second copy of the secret exists. Returns the text.
inline std::string_view narrow_utf16(std::span<char> bytes) noexcept {
    const std::string_view text(bytes.data(), bytes.size());
    const std::size_t low = text.starts_with("\xFE\xFF") ? 1 : 0;
    if (low == 0 && !text.starts_with("\xFF\xFE")) return text;
    std::size_t length = 0;
    for (std::size_t i = 2; i + 1 < bytes.size(); i += 2) bytes[length++] = bytes[i + 1 - low] == 0 ? bytes[i + low] : '?';
    return text.substr(0, length);
}

/// Returns the lines that are not empty without byte order marks, # comments and white space. They point into `bytes`.
inline std::vector<key_line> key_lines(std::span<char> bytes) {
    std::vector<key_line> lines;
    std::string_view rest = narrow_utf16(bytes);
    for (std::size_t number = 1; !rest.empty(); ++number) {
        std::string_view line = rest.substr(0, rest.find_first_of("\r\n"));
        rest.remove_prefix(line.size());
        if (rest.starts_with('\r')) rest.remove_prefix(1);
        if (rest.starts_with('\n')) rest.remove_prefix(1);
        while (line.starts_with("\xEF\xBB\xBF")) line.remove_prefix(3);  // on any line, because files are joined for a rotation
        line = covey::detail::trim(line.substr(0, line.find('#')));
        if (!line.empty()) lines.push_back({number, line});
    }
    return lines;
}

}  // namespace covey::net::detail
