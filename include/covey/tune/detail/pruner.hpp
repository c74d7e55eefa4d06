// Successive halving (Li et al., 2020) and median stopping (Golovin et al., 2017).
#pragma once

#include <covey/tune/detail/space.hpp>

#include <deque>
#include <functional>
#include <limits>
#include <queue>
#include <unordered_map>

namespace covey::tune::detail {

/// A growing set of numbers that is split at a rank, in logarithmic time per number.
class order_statistic {
public:
    /// Adds a value, and moves the split so that the lowest `lower_count` values are below it. That count must be from 1 to the new size.
    void add(double value, std::size_t lower_count);
    std::size_t size() const noexcept { return m_lower.size() + m_upper.size(); }
    double below_split() const { return m_lower.top(); }
    double above_split() const { return m_upper.top(); }

private:
    std::priority_queue<double> m_lower;
    std::priority_queue<double, std::vector<double>, std::greater<>> m_upper;
};

/// Decides whether a trial goes on after a report. A state machine without I/O.
class pruner {
public:
    /// What the pruner remembers of a trial.
    struct progress {
        std::size_t rungs = 0;
        double best_loss = std::numeric_limits<double>::quiet_NaN();
    };

    pruner(const scheduler& how, direction goal) noexcept : m_how(how), m_goal(goal) {}

    /// Records a report, whose step must exceed the trial's earlier ones. `has_survived` replays one that the trial is known to have passed.
    bool should_prune(progress& trial, measurement report, bool has_survived = false);
    /// Records the curve of a complete trial.
    void on_complete(std::span<const measurement> reports);

private:
    bool fails_rung(progress& trial, std::int64_t step, double loss, bool has_survived);
    bool is_below_median(const progress& trial, std::int64_t step) const;
    /// Returns true if the complete trials share so few steps that a median by exact step would be of few trials, or of none.
    bool are_steps_irregular() const noexcept { return m_steps.size() >= 2 * m_longest_curve; }
    /// Returns the median of the latest losses at or before a step, or NaN if fewer than half of the curves have begun by then.
    double median_until(std::int64_t step) const;

    static constexpr std::size_t max_curves = 256;

    scheduler m_how;
    direction m_goal;
    std::vector<order_statistic> m_rungs;
    std::unordered_map<std::int64_t, order_statistic> m_steps;
    std::size_t m_complete = 0;
    std::deque<std::vector<measurement>> m_curves;  // the losses of the latest complete trials
    std::size_t m_longest_curve = 0;
};

}  // namespace covey::tune::detail
