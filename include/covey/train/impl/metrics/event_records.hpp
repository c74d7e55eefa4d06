// TensorBoard's format: Event protocol buffers in TFRecord frames.
#pragma once

#include <covey/train/metrics.hpp>

#include <array>
#include <cmath>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

namespace covey::train::detail::events {

inline constexpr std::array<std::uint32_t, 256> crc32c_table = [] {
    std::array<std::uint32_t, 256> table{};
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        table[i] = i;
        for (int bit = 0; bit < 8; ++bit) table[i] = (table[i] >> 1) ^ ((table[i] & 1) * 0x82f63b78U);
    }
    return table;
}();

inline std::uint32_t masked_crc(std::string_view data) noexcept {
    std::uint32_t crc = 0xffffffff;
    for (const char c : data) crc = (crc >> 8) ^ crc32c_table[(crc ^ static_cast<unsigned char>(c)) & 0xff];
    crc = ~crc;
    return ((crc >> 15) | (crc << 17)) + 0xa282ead8U;
}

template <class Number>
std::string raw(Number value) {
    return {reinterpret_cast<const char*>(&value), sizeof value};
}

inline std::string varint(std::uint64_t value) {
    std::string result;
    for (; value >= 0x80; value >>= 7) result += static_cast<char>(value | 0x80);
    return result += static_cast<char>(value);
}

inline std::string integer_field(unsigned number, std::uint64_t value) { return varint(number << 3) + varint(value); }
inline std::string double_field(unsigned number, double value) { return varint(number << 3 | 1) + raw(value); }
inline std::string float_field(unsigned number, float value) { return varint(number << 3 | 5) + raw(value); }
inline std::string bytes_field(unsigned number, std::string_view value) {
    return (varint(number << 3 | 2) + varint(value.size())).append(value);
}

/// Frames Event{wall_time = 1, step = 2, ...content}.
inline std::string record(double time, std::int64_t step, const std::string& content) {
    const std::string event = double_field(1, time) + (step == 0 ? "" : integer_field(2, static_cast<std::uint64_t>(step))) + content;
    const std::string length = raw(std::uint64_t{event.size()});
    return length + raw(masked_crc(length)) + event + raw(masked_crc(event));
}

/// Event{file_version = 3}
inline std::string version_record(double time) { return record(time, 0, bytes_field(3, "brain.Event:2")); }

/// Event{session_log = 7: {status = 1: START}}, which makes a reader drop what it has from this step on.
inline std::string restart_record(double time, std::int64_t step) { return record(time, step, bytes_field(7, integer_field(1, 1))); }

/// Event{summary = 5: {repeated value = 1: {tag = 1, simple_value = 2}}}
inline std::string scalar_record(double time, std::int64_t step, std::span<const scalar> values) {
    std::string summary;
    for (const scalar& each : values) {
        const double value = std::abs(each.value) > std::numeric_limits<float>::max() ? std::copysign(HUGE_VAL, each.value) : each.value;
        summary += bytes_field(1, bytes_field(1, each.name).append(float_field(2, static_cast<float>(value))));
    }
    return record(time, step, bytes_field(5, summary));
}

}  // namespace covey::train::detail::events
