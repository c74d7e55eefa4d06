// The lines of a key file, however an editor saved it.
#pragma once

#include <covey/core/detail/setting_text.hpp>

#include <iconv.h>

#include <cerrno>
#include <cstdint>
#include <optional>

namespace covey::net::detail {

struct key_line {
    std::size_t number = 0;  ///< from 1
    std::string_view text;
};

/// Returns `bytes`, or converts them into `converted` if they begin with UTF-16's byte order mark. Returns nothing if that fails.
inline std::optional<std::string_view> as_utf8(std::string& bytes, std::string& converted) {
    if (!bytes.starts_with("\xFF\xFE") && !bytes.starts_with("\xFE\xFF")) return bytes;
    converted.assign(bytes.size() / 2 * 3, '\0');
    iconv_t converter = iconv_open("UTF-8", "UTF-16");
    if (reinterpret_cast<std::intptr_t>(converter) == -1) return std::nullopt;
    char *from = bytes.data(), *to = converted.data();
    std::size_t unread = bytes.size(), unused = converted.size();
    // EINVAL: half a character at the end, such as the newline that a shell has appended.
    const bool is_valid = iconv(converter, &from, &unread, &to, &unused) != static_cast<std::size_t>(-1) || errno == EINVAL;
    iconv_close(converter);
    if (!is_valid) return std::nullopt;
    return std::string_view(converted.data(), converted.size() - unused);
}

/// Returns the lines that are not empty without byte order marks, # comments and white space. They point into `rest`.
inline std::vector<key_line> key_lines(std::string_view rest) {
    std::vector<key_line> lines;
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
