// Decodes Snappy's raw format. Pages of numbers are almost all short elements, which this copies without a branch on their kind. Common
// builds of the Snappy library make several function calls for each.
#pragma once

#include <arrow/util/endian.h>

#include <array>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>

namespace covey::data::detail::snappy {

/// An element of up to this many bytes is copied with one instruction.
constexpr std::size_t short_length = 16;

/// What the first byte of an element tells.
struct tag {
    std::uint8_t length = 0;        ///< of its output; for a literal above 60, that many more bytes hold the length
    std::uint8_t size = 0;          ///< of the element, unless it is such a literal
    std::uint16_t offset = 0;       ///< the upper bits of a copy's distance
    std::uint32_t offset_mask = 0;  ///< selects the rest from the next four bytes; 0 for a literal
    std::uint64_t offset_min = 0;   ///< from which a short copy does not overlap its result; out of reach for a long element
};

inline constexpr std::array<tag, 256> tags = [] {
    std::array<tag, 256> all{};
    for (unsigned byte = 0; byte < all.size(); ++byte) {
        const auto length = static_cast<std::uint8_t>(byte / 4 + 1);
        const std::array<tag, 4> kinds{
            tag{length, static_cast<std::uint8_t>(length + 1)},
            tag{static_cast<std::uint8_t>(byte / 4 % 8 + 4), 2, static_cast<std::uint16_t>(byte / 32 * 256), 0xFF},
            tag{length, 3, 0, 0xFFFF}, tag{length, 5, 0, 0xFFFF'FFFF}};
        tag& made = all[byte] = kinds[byte % 4];
        made.offset_min = made.length > short_length || byte % 4 == 3 ? UINT64_MAX : made.length & made.offset_mask;
    }
    return all;
}();

/// Removes the decoded size from the start of the input. Returns nothing if it is more than the input could hold.
inline std::optional<std::size_t> take_size(std::span<const std::uint8_t>& input) noexcept {
    constexpr std::uint64_t growth_max = 22;  // three bytes give up to 64
    std::uint64_t size = 0;
    for (unsigned shift = 0; shift < 32 && !input.empty(); shift += 7) {
        const std::uint8_t byte = input.front();
        input = input.subspan(1);
        size |= std::uint64_t{byte & 0x7FU} << shift;
        if (byte < 0x80) return size <= growth_max * input.size() && size <= UINT32_MAX ? std::optional<std::size_t>(size) : std::nullopt;
    }
    return std::nullopt;
}

class decoder {
public:
    /// The input is what follows the size, and the output has that size.
    decoder(std::span<const std::uint8_t> input, std::span<std::uint8_t> output) noexcept : m_input(input), m_output(output) {}

    /// Returns false if the input is damaged. It never reads or writes outside the two spans.
    bool run() && noexcept {
        while (m_read < m_input.size()) {
            decode_short_elements();
            if (!decode_element()) return false;
        }
        return m_written == m_output.size();
    }

private:
    /// Leaves at least one byte of the input.
    void decode_short_elements() noexcept {
        constexpr std::size_t margin = 2 * short_length;
        if (m_input.size() <= margin || m_output.size() <= margin) return;
        const std::uint8_t* from = m_input.data() + m_read;
        std::uint8_t* const start = m_output.data();
        std::size_t written = m_written;
        const std::uint8_t* const from_end = m_input.data() + m_input.size() - margin;
        for (const std::size_t written_end = m_output.size() - margin; from < from_end && written < written_end;) {
            const std::size_t byte = *from;
            const tag& next = tags[byte];
            const std::size_t length = next.length;
            std::uint32_t word = 0;
            std::memcpy(&word, from + 1, sizeof word);
            const std::size_t offset = std::size_t{arrow::bit_util::FromLittleEndian(word) & next.offset_mask} + next.offset;
            if (offset < next.offset_min || offset > written) break;
            const bool is_literal = byte % 4 == 0;
            const std::uint8_t* const copied = start + written - offset;
            std::memmove(start + written, is_literal ? from + 1 : copied, short_length);
            written += length;
            from += 1 + (is_literal ? byte / 4 + 1 : byte % 4);  // as `next.size`, without waiting for the table
        }
        m_read = static_cast<std::size_t>(from - m_input.data());
        m_written = written;
    }

    std::optional<std::size_t> take_number(std::size_t bytes) noexcept {
        if (bytes > m_input.size() - m_read) return std::nullopt;
        std::size_t number = 0;
        for (std::size_t i = 0; i < bytes; ++i) number |= std::size_t{m_input[m_read++]} << 8 * i;
        return number;
    }

    bool decode_element() noexcept {
        const tag next = tags[m_input[m_read++]];
        if (next.offset_mask != 0) {
            const std::optional<std::size_t> offset = take_number(next.size - std::size_t{1});
            return offset && copy(*offset + next.offset, next.length);
        }
        constexpr std::size_t plain_length_max = 60;
        const std::optional<std::size_t> last =
            next.length <= plain_length_max ? std::optional(next.length - std::size_t{1}) : take_number(next.length - plain_length_max);
        if (!last || *last >= m_input.size() - m_read || *last >= m_output.size() - m_written) return false;
        std::memcpy(&m_output[m_written], &m_input[m_read], *last + 1);
        m_read += *last + 1;
        m_written += *last + 1;
        return true;
    }

    bool copy(std::size_t offset, std::size_t length) noexcept {
        constexpr std::size_t step = 8;
        if (offset == 0 || offset > m_written || length > m_output.size() - m_written) return false;
        std::uint8_t* const to = &m_output[m_written];
        const std::uint8_t* const from = to - offset;
        if (offset >= step && length + step <= m_output.size() - m_written) {
            for (std::size_t i = 0; i < length; i += step) std::memcpy(to + i, from + i, step);
        } else {
            for (std::size_t i = 0; i < length; ++i) to[i] = from[i];
        }
        m_written += length;
        return true;
    }

    std::span<const std::uint8_t> m_input;
    std::span<std::uint8_t> m_output;
    std::size_t m_read = 0;
    std::size_t m_written = 0;
};

}  // namespace covey::data::detail::snappy
