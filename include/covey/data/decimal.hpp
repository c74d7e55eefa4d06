// decimal<P, S>: the field of a row type for a decimal column.
#pragma once

#include <compare>
#include <cstdint>
#include <string>

namespace covey::data {

/// An exact number with `Precision` digits, of which `Scale` are after the point. It is a count of its smallest unit, so 19.99 is
/// `decimal<9, 2>::from_units(1999)`. Storing a value with more digits in a column throws data_error.
template <int Precision, int Scale>
    requires(Precision >= 1 && Precision <= 18 && Scale >= 0 && Scale <= Precision)
class decimal {
public:
    /// Zero.
    constexpr decimal() noexcept = default;
    /// The number `units` / 10^Scale.
    static constexpr decimal from_units(std::int64_t units) noexcept {
        decimal made;
        made.m_units = units;
        return made;
    }

    /// Returns the number times 10^Scale.
    constexpr std::int64_t units() const noexcept { return m_units; }
    /// Returns the nearest double if there are at most 15 digits, and otherwise a close one.
    constexpr double to_double() const noexcept {
        double divisor = 1;
        for (int i = 0; i < Scale; ++i) divisor *= 10;
        return static_cast<double>(m_units) / divisor;
    }
    /// Returns the digits, such as "-0.50".
    std::string text() const {
        constexpr auto scale = static_cast<std::size_t>(Scale);
        std::string digits = std::to_string(m_units).substr(m_units < 0 ? 1 : 0);
        if (digits.size() <= scale) digits.insert(0, scale + 1 - digits.size(), '0');
        if (scale != 0) digits.insert(digits.size() - scale, 1, '.');
        return m_units < 0 ? '-' + digits : digits;
    }

    /// Compares the numbers.
    friend constexpr auto operator<=>(const decimal&, const decimal&) noexcept = default;

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_units);
    }

private:
    std::int64_t m_units = 0;
};

}  // namespace covey::data
