// Decompresses Snappy's raw format. A column of numbers is a short literal and a short copy for each value, for which the library that
// conda-forge's Arrow uses takes nearly three times as long. No I/O.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>

namespace covey::data::detail {

class snappy_decoder {
public:
    explicit snappy_decoder(std::span<const std::uint8_t> compressed) noexcept
        : m_in(compressed.data()), m_in_end(m_in + compressed.size()) {
        constexpr std::uint64_t ratio_max = 32;  // a copy of 64 bytes takes three
        std::uint64_t size = 0;
        for (unsigned shift = 0; shift < 32 && m_in != m_in_end; shift += 7) {
            size |= std::uint64_t{*m_in & 127U} << shift;
            if (*m_in++ >= 128) continue;
            if (size <= ratio_max * compressed.size()) m_size = size;
            break;
        }
    }

    /// Returns the size of the result, or nothing if the data cannot be valid.
    std::optional<std::size_t> size() const noexcept { return m_size; }

    /// Fills `result`, once. Returns false if the data is damaged, or has another size.
    bool decode(std::span<std::uint8_t> result) noexcept {
        if (m_size != result.size()) return false;
        m_begin = m_out = result.data();
        m_end = m_begin + result.size();
        while (m_in != m_in_end) {
            decode_short_elements();
            if (!decode_element()) return false;
        }
        return m_out == m_end;
    }

private:
    static constexpr std::size_t chunk = 16;
    static constexpr std::size_t copy_max = 64;

    /// What the first byte of a copy tells, if one or two bytes of its offset follow.
    struct copy_form {
        std::uint32_t length = UINT32_MAX;  // of any other element
        std::uint16_t offset_mask = 0;
        std::uint16_t offset_high = 0;
    };

    static const std::array<copy_form, 256>& copy_forms() noexcept {
        static constexpr auto all = [] {
            std::array<copy_form, 256> forms{};
            for (std::uint32_t bits = 0; bits < 64; ++bits) {
                forms.at(4 * bits + 1) = {bits % 8 + 4, 0xFF, static_cast<std::uint16_t>(bits / 8 * 256)};
                forms.at(4 * bits + 2) = {bits + 1, 0xFFFF, 0};
            }
            return forms;
        }();
        return all;
    }

    /// The ranges may overlap.
    template <std::size_t Bytes>
    static void move_bytes(std::uint8_t* to, const std::uint8_t* from) noexcept {
        std::memmove(to, from, Bytes);
    }

    /// Moves more bytes than an element has, which the next one overwrites. It stops before the end of either buffer, and at any element
    /// that is unusual or invalid.
    void decode_short_elements() noexcept {
        constexpr std::ptrdiff_t margin = 2 * copy_max;
        if (m_in_end - m_in <= margin || m_end - m_out <= margin) return;
        const copy_form* const forms = copy_forms().data();
        const std::uint8_t* const begin = m_begin;
        const std::uint8_t* const in_limit = m_in_end - margin;
        const std::uint8_t* const out_limit = m_end - margin;
        const std::uint8_t* in = m_in;
        std::uint8_t* out = m_out;
        while (in < in_limit && out < out_limit) {
            std::size_t tag = *in;
            if (tag % 4 == 0) {
                const std::size_t length = tag / 4 + 1;
                if (length > 60) break;  // the next bytes have its length
                move_bytes<chunk>(out, in + 1);
                if (length > chunk) move_bytes<copy_max - chunk>(out + chunk, in + 1 + chunk);
                out += length;
                in += length + 1;
                tag = *in;
            }
            const copy_form form = forms[tag];
            const std::size_t offset = ((in[1] | std::size_t{in[2]} << 8) & form.offset_mask) + form.offset_high;
            if (offset > static_cast<std::size_t>(out - begin)) break;
            if (offset >= form.length) [[likely]] {
                move_bytes<chunk>(out, out - offset);
                if (form.length > chunk) move_bytes<copy_max - chunk>(out + chunk, out - offset + chunk);
            } else if (offset == 8) {  // a run of equal numbers
                std::uint64_t word = 0;
                std::memcpy(&word, out - 8, 8);
                for (std::size_t done = 0; done < copy_max; done += 8) std::memcpy(out + done, &word, 8);
            } else {
                break;
            }
            out += form.length;
            in += tag % 4 + 1;
        }
        m_in = in;
        m_out = out;
    }

    /// Reads a little-endian number.
    bool read(std::size_t bytes, std::uint64_t& number) noexcept {
        if (bytes > static_cast<std::size_t>(m_in_end - m_in)) return false;
        number = 0;
        for (std::size_t i = 0; i < bytes; ++i) number |= std::uint64_t{*m_in++} << 8 * i;
        return true;
    }

    bool decode_element() noexcept {
        const std::size_t tag = *m_in++;
        const auto space = static_cast<std::uint64_t>(m_end - m_out);
        if (tag % 4 == 0) {
            std::uint64_t last = tag / 4;
            if (last >= 60 && !read(last - 59, last)) return false;
            if (last >= space || last >= static_cast<std::uint64_t>(m_in_end - m_in)) return false;
            m_out = std::copy_n(m_in, last + 1, m_out);
            m_in += last + 1;
            return true;
        }
        const copy_form form = copy_forms().at(tag % 4 == 3 ? tag - 1 : tag);
        std::uint64_t offset = 0;
        if (!read(tag % 4 == 3 ? 4 : tag % 4, offset)) return false;
        offset += form.offset_high;
        if (offset == 0 || offset > static_cast<std::uint64_t>(m_out - m_begin) || form.length > space) return false;
        const std::uint8_t* const from = m_out - offset;
        for (const std::uint8_t* const end = m_out + form.length; m_out != end;)  // each round doubles a pattern that repeats
            m_out = std::copy_n(from, std::min(m_out - from, end - m_out), m_out);
        return true;
    }

    const std::uint8_t* m_in;
    const std::uint8_t* m_in_end;
    std::optional<std::size_t> m_size;
    std::uint8_t* m_begin = nullptr;
    std::uint8_t* m_out = nullptr;
    std::uint8_t* m_end = nullptr;
};

}  // namespace covey::data::detail
