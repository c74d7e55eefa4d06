// uuid: the field of a row type for a UUID column.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace covey::data {

/// A universally unique identifier of any version.
class uuid {
public:
    /// The bytes in the order of the text.
    using byte_array = std::array<std::uint8_t, 16>;

    /// All zeros.
    constexpr uuid() noexcept = default;
    /// The identifier with these bytes.
    constexpr explicit uuid(const byte_array& value) noexcept : m_bytes(value) {}
    /// Reads 32 hexadecimal digits in any letter case, with all four hyphens or none. Returns nothing for other text.
    static constexpr std::optional<uuid> parse(std::string_view text) noexcept {
        const bool has_hyphens = text.size() == 36;
        if (!has_hyphens && text.size() != 32) return std::nullopt;
        uuid made;
        std::size_t at = 0;
        for (std::size_t i = 0; i < 2 * made.m_bytes.size(); ++i) {
            if (has_hyphens && follows_hyphen(i) && text[at++] != '-') return std::nullopt;
            const char c = text[at++];
            const std::size_t digit = digits.find(c >= 'A' && c <= 'F' ? static_cast<char>(c - 'A' + 'a') : c);
            if (digit == std::string_view::npos) return std::nullopt;
            made.m_bytes[i / 2] = static_cast<std::uint8_t>(made.m_bytes[i / 2] * std::size_t{16} + digit);
        }
        return made;
    }

    /// Returns the bytes.
    constexpr const byte_array& bytes() const noexcept { return m_bytes; }
    /// Returns text such as "123e4567-e89b-12d3-a456-426614174000".
    std::string text() const {
        std::string all;
        for (std::size_t i = 0; i < 2 * m_bytes.size(); ++i) {
            if (follows_hyphen(i)) all += '-';
            all += digits[i % 2 == 0 ? m_bytes[i / 2] / 16U : m_bytes[i / 2] % 16U];
        }
        return all;
    }

    /// Compares the bytes.
    friend constexpr auto operator<=>(const uuid&, const uuid&) noexcept = default;

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_bytes);
    }

private:
    static constexpr std::string_view digits = "0123456789abcdef";
    static constexpr bool follows_hyphen(std::size_t digit) noexcept { return digit == 8 || digit == 12 || digit == 16 || digit == 20; }

    byte_array m_bytes{};
};

}  // namespace covey::data
