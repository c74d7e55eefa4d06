#pragma once

#include <covey/tune/detail/step_values.hpp>

#include <cmath>
#include <utility>

namespace covey::tune::detail {

bool is_same_value(double a, double b) noexcept { return a == b || (std::isnan(a) && std::isnan(b)); }

bool step_values::add(std::int64_t step, double value, bool may_replace) {
    ++m_size;
    if (step <= m_last_closed) return false;
    group& known = m_groups[step];
    if (known.count++ == 0 || (m_how == combination::none && may_replace)) {
        known.value = value;
        if (m_how == combination::none || m_how == combination::first) m_closed.push_back({step, value});
        return true;
    }
    switch (m_how) {
        case combination::none: return is_same_value(value, known.value);
        case combination::mean: known.value += value; break;
        case combination::min: known.value = std::isnan(value) || value < known.value ? value : known.value; break;
        case combination::max: known.value = std::isnan(value) || value > known.value ? value : known.value; break;
        case combination::last: known.value = value; break;
        case combination::first: break;
    }
    return true;
}

std::vector<measurement> step_values::take_closed(bool is_end) {
    const bool waits = m_how != combination::none && m_how != combination::first, is_mean = m_how == combination::mean;
    for (auto each = m_groups.upper_bound(m_last_closed); waits && each != m_groups.end(); ++each) {
        const group& known = each->second;
        const bool is_full = m_expected != 0 ? known.count >= m_expected : m_is_pruning && std::next(each) != m_groups.end();
        if (!is_full && !is_end) break;
        m_last_closed = each->first;
        if (known.count < (m_expected == 0 && is_mean ? m_groups.begin()->second.count : m_expected)) continue;
        m_closed.push_back({each->first, is_mean ? known.value / static_cast<double>(known.count) : known.value});
    }
    for (const measurement& each : m_closed) {
        if (!m_last || each.step >= m_last->step) m_last = each;
    }
    return std::exchange(m_closed, {});
}

}  // namespace covey::tune::detail
