// The range and ticks of a plot's axis.
#pragma once

#include <covey/train/impl/metrics/text.hpp>

#include <algorithm>
#include <cmath>
#include <string>
#include <vector>

namespace covey::train::detail {

class axis {
public:
    struct tick {
        double fraction;
        std::string label;
    };

    explicit axis(bool logarithmic) noexcept : m_logarithmic(logarithmic) {}

    bool accepts(double value) const noexcept { return std::isfinite(value) && (!m_logarithmic || value > 0); }

    void include(double value) noexcept {
        m_low = std::min(m_low, scaled(value));
        m_high = std::max(m_high, scaled(value));
        m_integers = m_integers && value == std::floor(value);
    }

    /// Fixes the range, with a margin around the included values.
    void finish() noexcept {
        if (m_low > m_high) m_low = m_high = 0;
        const double size = std::max(std::abs(m_low), std::abs(m_high));
        double margin = (m_high - m_low) * 0.03;
        if (margin <= size * 1e-14 || size < 1e-290) margin = m_logarithmic || size < 1e-290 ? 0.5 : size * 0.1;
        m_low -= margin;
        m_high += margin;
    }

    /// Returns the position of a value, from 0 to 1.
    double fraction(double value) const noexcept { return (scaled(value) - m_low) / (m_high - m_low); }

    /// Returns at most about `count` ticks at round values.
    std::vector<tick> ticks(int count) const {
        if (!m_logarithmic) return even_ticks(m_low, m_high, count);
        if (m_high - m_low < 1) return even_ticks(std::pow(10.0, m_low), std::pow(10.0, std::min(m_high, 308.25)), count);
        return decade_ticks(count);
    }

private:
    /// The limit keeps the range finite.
    double scaled(double value) const noexcept { return m_logarithmic ? std::log10(value) : std::clamp(value, -1e307, 1e307); }

    static double round_step(double least) noexcept {
        const double decade = std::pow(10.0, std::floor(std::log10(least)));
        for (const double factor : {1.0, 2.0, 5.0}) {
            if (factor * decade >= least) return factor * decade;
        }
        return 10 * decade;
    }

    static int exponent_of(double value) noexcept { return static_cast<int>(std::floor(std::log10(std::abs(value)) + 1e-9)); }

    /// Formats a multiple of `step` on an axis whose values reach `size`.
    static std::string label_of(double value, double step, double size) {
        if (value == 0) return "0";
        if (size < 1e7 && size >= 1e-3) return number_text(value, std::chars_format::fixed, std::max(0, -exponent_of(step)));
        std::string text = number_text(value, std::chars_format::scientific, std::max(0, exponent_of(value) - exponent_of(step)));
        const std::size_t e = text.find('e');
        return text.substr(0, e + 1) + std::to_string(std::stoi(text.substr(e + 1)));
    }

    std::vector<tick> even_ticks(double low, double high, int count) const {
        std::vector<tick> result;
        if (!((high - low) / count > 1e-306)) return result;
        const double step = std::max(round_step((high - low) / count), m_integers ? 1.0 : 0.0);
        for (int i = 0; i <= count; ++i) {
            const double value = (std::ceil(low / step) + i) * step;
            if (value <= high) result.push_back({fraction(value), label_of(value, step, std::max(std::abs(low), std::abs(high)))});
        }
        return result;
    }

    std::vector<tick> decade_ticks(int count) const {
        const double decades = m_high - m_low;
        const int stride = decades <= count ? 1 : static_cast<int>(round_step(decades / count));
        const bool subdivide = decades < 2 || decades * 3 <= count;
        std::vector<tick> result;
        for (int exponent = static_cast<int>(std::floor(m_low)); exponent <= m_high; ++exponent) {
            for (const int factor : {1, 2, 5}) {
                const double at = exponent + std::log10(factor);
                if (exponent % stride != 0 || (factor != 1 && !subdivide) || at < m_low || at > m_high) continue;
                const bool plain = m_low > -4 && m_high < 6;
                result.push_back({(at - m_low) / decades,
                                  plain ? number_text(factor * std::pow(10.0, exponent), std::chars_format::fixed, std::max(0, -exponent))
                                        : std::to_string(factor).append("e").append(std::to_string(exponent))});
            }
        }
        return result;
    }

    bool m_logarithmic;
    bool m_integers = true;
    double m_low = HUGE_VAL, m_high = -HUGE_VAL;  // after scaling
};

}  // namespace covey::train::detail
