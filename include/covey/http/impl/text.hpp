// The character classes and encodings of HTTP.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <bit>
#include <charconv>
#include <string>
#include <string_view>

namespace covey::http::detail {

using covey::detail::concat;

constexpr char lower(char c) noexcept { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

inline std::string lower_case(std::string_view text) {
    std::string result(text);
    for (char& c : result) c = lower(c);
    return result;
}

inline bool equal_ignoring_case(std::string_view a, std::string_view b) noexcept {
    return std::equal(a.begin(), a.end(), b.begin(), b.end(), [](char x, char y) { return lower(x) == lower(y); });
}

constexpr bool is_alphanumeric(char c) noexcept { return (lower(c) >= 'a' && lower(c) <= 'z') || (c >= '0' && c <= '9'); }
constexpr bool is_control(char c) noexcept { return (static_cast<unsigned char>(c) < ' ' && c != '\t') || c == '\x7f'; }

inline bool has_control(std::string_view text) noexcept {
    return std::any_of(text.begin(), text.end(), [](char c) { return is_control(c); });
}

/// Tests for a token of RFC 9110, such as a header name.
inline bool is_token(std::string_view text) noexcept {
    const auto allowed = [](char c) { return is_alphanumeric(c) || std::string_view("!#$%&'*+-.^_`|~").find(c) != std::string_view::npos; };
    return !text.empty() && std::all_of(text.begin(), text.end(), allowed);
}

/// Removes the text up to and including the first separator, or all of it, and returns it without the separator.
inline std::string_view take_until(std::string_view& text, char separator) noexcept {
    const std::string_view first = text.substr(0, text.find(separator));
    text.remove_prefix(std::min(text.size(), first.size() + 1));
    return first;
}

/// Returns the text without spaces and tabs at its ends.
inline std::string_view trimmed(std::string_view text) noexcept {
    text.remove_prefix(std::min(text.size(), text.find_first_not_of(" \t")));
    return text.substr(0, text.find_last_not_of(" \t") + 1);
}

inline bool is_ascii(std::string_view text) noexcept {
    return std::all_of(text.begin(), text.end(), [](char c) { return static_cast<unsigned char>(c) < 0x80; });
}

inline bool is_utf8(std::string_view text) noexcept {
    char32_t code = 0;
    while (const std::size_t length = util::decode_utf8(text, code)) text.remove_prefix(length);
    return text.empty();
}

/// Returns the length without an unfinished UTF-8 character at the end.
inline std::size_t complete_length(std::string_view text) noexcept {
    for (std::size_t back = 1; back <= std::min<std::size_t>(3, text.size()); ++back) {
        const auto length = static_cast<std::size_t>(std::countl_one(static_cast<unsigned char>(text[text.size() - back])));
        if (length != 1) return length > back ? text.size() - back : text.size();
    }
    return text.size();
}

inline void append_number(std::string& out, std::size_t number, int base = 10) {
    char digits[20];
    out.append(digits, static_cast<std::size_t>(std::to_chars(digits, digits + sizeof digits, number, base).ptr - digits));
}

/// Empties a string and frees its memory.
inline void release(std::string& buffer) noexcept { std::string().swap(buffer); }

}  // namespace covey::http::detail
