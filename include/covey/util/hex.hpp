// Hexadecimal text.
#pragma once

#include <cstdint>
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

/// Writes each byte as %XX, except ASCII letters, digits and the characters in `kept`.
inline std::string percent_encoded(std::string_view text, std::string_view kept = "-._~") {
    std::string result;
    for (const char c : text) {
        const bool is_kept = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || kept.find(c) != kept.npos;
        result += is_kept ? std::string{c} : std::string{'%', "0123456789ABCDEF"[c >> 4 & 15], "0123456789ABCDEF"[c & 15]};
    }
    return result;
}

}  // namespace covey::util
