// Text helpers of plots and metrics. None depends on the locale.
#pragma once

#include <array>
#include <charconv>
#include <cstddef>
#include <initializer_list>
#include <string>
#include <string_view>

namespace covey::train::detail {

/// Formats a number; `format` is what std::to_chars takes after the value.
template <class... Format>
std::string number_text(double value, Format... format) {
    std::array<char, 400> text{};
    return {text.data(), std::to_chars(text.data(), text.data() + text.size(), value, format...).ptr};
}

inline void append(std::string& out, std::initializer_list<std::string_view> parts) {
    for (const std::string_view part : parts) out += part;
}

/// Returns the length of the first character of a non-empty text, or 0 if it is not UTF-8, is a control character, or is illegal in XML.
inline std::size_t printable_length(std::string_view text) noexcept {
    const unsigned first = static_cast<unsigned char>(text[0]);
    if (first < 0x80) return first >= 0x20 && first != 0x7f ? 1 : 0;
    const std::size_t length = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
    if (first < 0xc2 || first > 0xf4 || text.size() < length) return 0;
    unsigned code = first & (0x7fU >> length);
    for (std::size_t i = 1; i < length; ++i) {
        const unsigned next = static_cast<unsigned char>(text[i]);
        if ((next & 0xc0) != 0x80) return 0;
        code = code << 6 | (next & 0x3f);
    }
    const unsigned lowest = length == 2 ? 0xa0 : length == 3 ? 0x800 : 0x10000;
    const bool excluded = (code >= 0xd800 && code <= 0xdfff) || code == 0xfffe || code == 0xffff || code > 0x10ffff;
    return code >= lowest && !excluded ? length : 0;
}

inline bool is_metric_name(std::string_view name) noexcept {
    if (name.empty() || name.size() > 200) return false;
    while (!name.empty()) {
        const std::size_t length = printable_length(name);
        if (length == 0) return false;
        name.remove_prefix(length);
    }
    return true;
}

}  // namespace covey::train::detail
