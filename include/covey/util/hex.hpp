// Hexadecimal text.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace covey::util {

/// Returns the last `digits` lower-case digits of a number, with leading zeros.
inline std::string to_hex(std::uint64_t number, std::size_t digits = 16) {
    std::string text(digits, '0');
    for (; digits != 0; number >>= 4) text[--digits] = "0123456789abcdef"[number & 15];
    return text;
}

/// Returns two lower-case digits for each byte. @{
inline std::string to_hex(std::span<const std::byte> bytes) {
    std::string text;
    for (const std::byte each : bytes) text += to_hex(static_cast<std::uint64_t>(each), 2);
    return text;
}
inline std::string to_hex(std::string_view bytes) { return to_hex(std::as_bytes(std::span(bytes))); }
/// @}

/// Returns the number that the text spells in digits of either case; nothing for other text or more than 64 bits.
inline std::optional<std::uint64_t> from_hex(std::string_view text) noexcept {
    std::uint64_t number = 0;
    const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), number, 16);
    return failure == std::errc() && end == text.data() + text.size() ? std::optional(number) : std::nullopt;
}

/// Writes each byte as %XX, except ASCII letters, digits and the characters in `kept`.
inline std::string percent_encoded(std::string_view text, std::string_view kept = "-._~") {
    std::string result;
    for (const char c : text) {
        const bool is_kept = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || kept.find(c) != kept.npos;
        result += is_kept ? std::string{c} : std::string{'%', "0123456789ABCDEF"[c >> 4 & 15], "0123456789ABCDEF"[c & 15]};
    }
    return result;
}

/// Decodes each %XX, and replaces a plus sign with `plus`. Returns nothing for an invalid escape.
inline std::optional<std::string> percent_decoded(std::string_view text, char plus = '+') {
    std::string result;
    for (std::size_t i = 0; i < text.size(); i += text[i] == '%' ? 3U : 1U) {
        if (text[i] == '%' && (text.size() - i < 3 || !from_hex(text.substr(i + 1, 2)))) return std::nullopt;
        result += text[i] == '%' ? static_cast<char>(*from_hex(text.substr(i + 1, 2))) : text[i] == '+' ? plus : text[i];
    }
    return result;
}

}  // namespace covey::util
