// Counts, sizes and durations in settings, as people type them. Each reader returns nothing for invalid text or overflow.
#pragma once

#include <covey/core/detail/setting_text.hpp>

#include <charconv>

namespace covey::detail {

inline std::optional<std::uint64_t> read_count(std::string_view text) noexcept {
    text = trim(text);
    std::uint64_t n = 0;
    const auto [end, problem] = std::from_chars(text.data(), text.data() + text.size(), n);
    if (problem != std::errc{} || end != text.data() + text.size()) return std::nullopt;
    return n;
}

/// Multiplies digits with an optional decimal point by a factor below 2^60, exactly, and rounds down.
inline std::optional<std::uint64_t> scale_decimal(std::string_view number, std::uint64_t factor) noexcept {
    const std::string_view whole = number.substr(0, number.find('.')), fraction = number.substr(std::min(whole.size() + 1, number.size()));
    if (factor == 0 || (whole.empty() && fraction.empty()) || fraction.find('.') != std::string_view::npos) return std::nullopt;
    if (factor == 1 && !fraction.empty()) return std::nullopt;  // the point in "1.024" bytes separates thousands
    std::uint64_t part = 0;
    for (std::size_t i = fraction.size(); i-- > 0;) part = (part + static_cast<std::uint64_t>(fraction[i] - '0') * factor) / 10;
    const std::optional<std::uint64_t> n = read_count(whole.empty() ? "0" : whole);
    if (!n || *n > (UINT64_MAX - part) / factor) return std::nullopt;
    return *n * factor + part;
}

/// Removes a number and its unit from the front of the text.
inline std::pair<std::string_view, std::string> take_term(std::string_view& text) {
    constexpr std::string_view digits = "0123456789.";
    const std::string_view number = text.substr(0, text.find_first_not_of(digits));
    text.remove_prefix(number.size());
    const std::string_view unit = text.substr(0, text.find_first_of(digits));
    text.remove_prefix(unit.size());
    return {number, folded(unit)};
}

/// G, Gi and GiB are powers of 1024, and GB is a power of 1000, as in GNU coreutils. Returns 0 for an unknown unit.
inline std::uint64_t bytes_in(std::string_view unit) noexcept {
    if (unit == "b" || unit == "bytes") return 1;
    const std::size_t power = unit.empty() ? std::string_view::npos : std::string_view("kmgtp").find(unit[0]);
    if (power == std::string_view::npos) return 0;
    unit.remove_prefix(1);
    if (!unit.empty() && unit != "i" && unit != "ib" && unit != "b") return 0;
    std::uint64_t factor = 1;
    for (std::size_t i = 0; i <= power; ++i) factor *= unit == "b" ? 1000U : 1024U;
    return factor;
}

/// Returns 0 for an unknown unit.
inline std::uint64_t nanoseconds_in(std::string_view unit) noexcept {
    constexpr std::uint64_t second = 1'000'000'000;
    if (unit.size() > 3 && unit.ends_with('s')) unit.remove_suffix(1);
    if (unit == "ns" || unit == "nsec" || unit == "nanosecond") return 1;
    if (unit == "us" || unit == "usec" || unit == "microsecond" || unit == "\xC2\xB5s" || unit == "\xCE\xBCs") return 1'000;
    if (unit == "ms" || unit == "msec" || unit == "millisecond") return 1'000'000;
    if (unit == "s" || unit == "sec" || unit == "second") return second;
    if (unit == "m" || unit == "min" || unit == "minute") return 60 * second;
    if (unit == "h" || unit == "hr" || unit == "hrs" || unit == "hour") return 3'600 * second;
    return unit == "d" || unit == "day" ? 86'400 * second : 0;
}

/// Returns bytes. A number without a unit must be whole, and counts `plain_unit` bytes.
inline std::optional<std::uint64_t> read_size(std::string_view text, std::uint64_t plain_unit) {
    text = trim(text);
    if (read_count(text)) return scale_decimal(text, plain_unit);
    const auto [number, unit] = take_term(text);
    if (!text.empty()) return std::nullopt;
    return scale_decimal(number, bytes_in(unit));
}
inline std::optional<std::uint64_t> read_size(std::string_view text) { return read_size(text, 1); }

/// Returns the nanoseconds of "0.5s" or "1m30s". A number alone counts `plain_unit` nanoseconds; if that is 0, only "0" may stand alone.
inline std::optional<std::uint64_t> read_duration(std::string_view text, std::uint64_t plain_unit) {
    text = trim(text);
    if (text == "0") return 0;
    if (text.find_first_not_of("0123456789.") == std::string_view::npos) return scale_decimal(text, plain_unit);
    std::uint64_t sum = 0;
    while (!text.empty()) {
        const auto [number, unit] = take_term(text);
        const std::optional<std::uint64_t> term = scale_decimal(number, nanoseconds_in(unit));
        if (!term || *term > UINT64_MAX - sum) return std::nullopt;
        sum += *term;
    }
    return sum;
}
inline std::optional<std::uint64_t> read_duration(std::string_view text) { return read_duration(text, 0); }

/// Returns the MiB of a size, rounded up. A number alone is in MiB.
inline std::optional<std::uint64_t> read_mib(std::string_view text) {
    const std::optional<std::uint64_t> bytes = read_size(text, 1U << 20);
    if (!bytes) return std::nullopt;
    return *bytes == 0 ? 0 : ((*bytes - 1) >> 20) + 1;
}

}  // namespace covey::detail
