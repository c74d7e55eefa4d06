#pragma once

#include <covey/tune/detail/pruner.hpp>

#include <algorithm>
#include <cmath>
#include <numeric>

namespace covey::tune::detail {

void order_statistic::add(double value, std::size_t lower_count) {
    m_lower.push(value);
    m_upper.push(m_lower.top());
    m_lower.pop();
    while (m_lower.size() < lower_count) {
        m_lower.push(m_upper.top());
        m_upper.pop();
    }
}

bool pruner::should_prune(progress& trial, measurement report, bool has_survived) {
    const double loss = as_loss(report.value, m_goal);
    trial.best_loss = std::fmin(trial.best_loss, loss);
    if (m_how.kind == scheduler::method::asha) return fails_rung(trial, report.step, loss, has_survived);
    return m_how.kind == scheduler::method::median && !has_survived && is_below_median(trial, report.step);
}

bool pruner::fails_rung(progress& trial, std::int64_t step, double loss, bool has_survived) {
    std::int64_t reach = step / m_how.first_step;  // divides, because the steps of the rungs could overflow
    for (std::size_t rung = 0; reach >= 1; ++rung, reach /= static_cast<std::int64_t>(m_how.factor)) {
        if (rung < trial.rungs) continue;
        if (std::isnan(loss)) return !has_survived;
        if (rung == m_rungs.size()) m_rungs.emplace_back();
        order_statistic& rivals = m_rungs[rung];
        rivals.add(loss, std::max<std::size_t>(1, (rivals.size() + 1) / m_how.factor));
        ++trial.rungs;
        if (!has_survived && loss > rivals.below_split()) return true;
    }
    return false;
}

bool pruner::is_below_median(const progress& trial, std::int64_t step) const {
    if (m_complete == 0 || m_complete < m_how.startup_trials || step < m_how.first_step) return false;
    if (std::isnan(trial.best_loss)) return true;
    if (are_steps_irregular()) return trial.best_loss > median_until(step);
    const auto found = m_steps.find(step);
    if (found == m_steps.end()) return false;
    const order_statistic& losses = found->second;
    return trial.best_loss > (losses.size() % 2 == 1 ? losses.below_split() : std::midpoint(losses.below_split(), losses.above_split()));
}

double pruner::median_until(std::int64_t step) const {
    std::vector<double> losses;
    for (const std::vector<measurement>& curve : m_curves) {
        const auto after = std::partition_point(curve.begin(), curve.end(), [step](const measurement& each) { return each.step <= step; });
        if (after != curve.begin()) losses.push_back(std::prev(after)->value);
    }
    if (losses.empty() || 2 * losses.size() < m_curves.size()) return std::numeric_limits<double>::quiet_NaN();
    std::sort(losses.begin(), losses.end());
    return std::midpoint(losses[(losses.size() - 1) / 2], losses[losses.size() / 2]);
}

void pruner::on_complete(std::span<const measurement> reports) {
    if (m_how.kind != scheduler::method::median) return;
    ++m_complete;
    std::vector<measurement> curve;
    for (const measurement& each : reports) {
        if (std::isnan(each.value)) continue;
        order_statistic& losses = m_steps[each.step];
        losses.add(as_loss(each.value, m_goal), losses.size() / 2 + 1);
        curve.push_back({each.step, as_loss(each.value, m_goal)});
    }
    m_longest_curve = std::max(m_longest_curve, curve.size());
    if (!curve.empty()) m_curves.push_back(std::move(curve));
    if (m_curves.size() > max_curves) m_curves.pop_front();
}

}  // namespace covey::tune::detail
