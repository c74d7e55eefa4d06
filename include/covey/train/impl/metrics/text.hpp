// Text helpers of plots and metrics. None depends on the locale.
#pragma once

#include <covey/util/text.hpp>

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
    char32_t code = 0;
    const std::size_t length = util::decode_utf8(text, code);
    return code < 0x20 || (code >= 0x7f && code < 0xa0) || code == 0xfffe || code == 0xffff ? 0 : length;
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
