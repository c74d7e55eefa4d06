#pragma once

#include <covey/tune/detail/step_values.hpp>

#include <cmath>

namespace covey::tune::detail {

void step_values::add(std::int64_t step, double value) {
    ++m_size;
    if (step <= m_last_closed && m_how != combination::first) m_has_late_value = true;
    group& known = m_groups[step];
    if (known.count++ == 0) {
        known.value = value;
        m_is_ambiguous = m_is_ambiguous || step < m_groups.rbegin()->first;
        return;
    }
    m_is_ambiguous = m_is_ambiguous || !(value == known.value || (std::isnan(value) && std::isnan(known.value)));
    switch (m_how) {
        case combination::mean: known.value += value; break;
        case combination::min: known.value = std::isnan(value) || value < known.value ? value : known.value; break;
        case combination::max: known.value = std::isnan(value) || value > known.value ? value : known.value; break;
        case combination::last: known.value = value; break;
        case combination::none:
        case combination::first: break;
    }
}

std::vector<measurement> step_values::take_closed(bool is_end) {
    std::vector<measurement> closed;
    for (auto each = m_groups.upper_bound(m_last_closed); each != m_groups.end(); ++each) {
        const group& known = each->second;
        const bool is_full = m_expected != 0 ? known.count >= m_expected : m_is_pruning && std::next(each) != m_groups.end();
        if (!is_full && !is_end && m_how != combination::first) break;
        const bool is_mean = m_how == combination::mean;
        if (m_how != combination::first && (known.count < m_expected || (is_mean && known.count < m_groups.begin()->second.count)))
            m_is_uneven = true;
        closed.push_back({each->first, is_mean ? known.value / static_cast<double>(known.count) : known.value});
        m_last_closed = each->first;
    }
    return closed;
}

}  // namespace covey::tune::detail
