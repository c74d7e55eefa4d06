// A learning curve in bounded memory.
#pragma once

#include <covey/train/plot.hpp>

#include <cmath>
#include <cstddef>
#include <vector>

namespace covey::train::detail {

/// Keeps the means of equally long runs of points. The runs double in length whenever there are too many.
class curve {
public:
    void add(plot::point next) {
        if (!std::isfinite(next.y)) return;
        if (m_in_last == m_run) {
            if (m_points.size() == points_max) halve();
            m_points.push_back(next);
            m_in_last = 1;
        } else {
            m_points.back() = mix(m_points.back(), next, 1 / static_cast<double>(++m_in_last));
        }
    }

    const std::vector<plot::point>& points() const noexcept { return m_points; }
    /// Returns how many values each point averages.
    std::size_t run() const noexcept { return m_run; }

private:
    static constexpr std::size_t points_max = 512;

    static plot::point mix(plot::point a, plot::point b, double weight) noexcept {
        return {a.x * (1 - weight) + b.x * weight, a.y * (1 - weight) + b.y * weight};
    }
    void halve() {
        for (std::size_t i = 0; i < points_max / 2; ++i) m_points[i] = mix(m_points[2 * i], m_points[2 * i + 1], 0.5);
        m_points.resize(points_max / 2);
        m_run *= 2;
    }

    std::vector<plot::point> m_points;
    std::size_t m_run = 1, m_in_last = 1;
};

}  // namespace covey::train::detail
