// UTF-8 decoding. It is here because progress bars need it; <covey/util/text.hpp> makes it public.
#pragma once

#include <bit>
#include <string_view>

namespace covey::detail {

inline std::size_t decode_utf8(std::string_view text, char32_t& code) noexcept {
    if (text.empty()) return 0;
    code = static_cast<unsigned char>(text.front());
    if (code < 0x80) return 1;
    const auto length = static_cast<std::size_t>(std::countl_one(static_cast<unsigned char>(code)));
    if (length < 2 || length > 4 || length > text.size()) return 0;
    code &= 0x7fU >> length;
    for (const char c : text.substr(1, length - 1)) {
        if ((c & 0xc0) != 0x80) return 0;
        code = code << 6 | static_cast<char32_t>(c & 0x3f);
    }
    const char32_t min_code = length == 2 ? 0x80 : length == 3 ? 0x800 : 0x10000;  // excludes overlong encodings
    return code >= min_code && code <= 0x10ffff && (code < 0xd800 || code > 0xdfff) ? length : 0;
}

inline std::size_t printable_length(std::string_view text) noexcept {
    char32_t code = 0;
    const std::size_t length = decode_utf8(text, code);
    const bool changes_layout = (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);  // line breaks, text direction
    return code < 0x20 || (code >= 0x7f && code < 0xa0) || changes_layout ? 0 : length;
}

}  // namespace covey::detail
