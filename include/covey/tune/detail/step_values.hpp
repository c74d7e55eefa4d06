// Groups the values of one metric by step.
#pragma once

#include <covey/tune/detail/metric_rules.hpp>
#include <covey/tune/record.hpp>

#include <map>
#include <optional>

namespace covey::tune::detail {

/// Combines the values of each step, or without a combination notices that they differ. A step is closed when it has `values_per_step`
/// values. If that is unknown, it is closed at the end, or for a pruner when a later step begins. A state machine without I/O.
class step_values {
public:
    explicit step_values(const metric_rules& rules) noexcept
        : m_how(rules.combine), m_expected(rules.values_per_step), m_is_pruning(rules.is_pruning) {}

    void add(std::int64_t step, double value);
    /// Returns the steps that were closed since the last call, in increasing order. `is_end` closes all.
    std::vector<measurement> take_closed(bool is_end);

    /// Returns the number of values so far.
    std::int64_t size() const noexcept { return m_size; }
    /// Returns true if a step has different values, or a new step was lower than an earlier one.
    bool is_ambiguous() const noexcept { return m_is_ambiguous; }
    /// Returns true if a value has come after its step was closed.
    bool has_late_value() const noexcept { return m_has_late_value; }
    /// Returns true if a closed step has fewer values than expected, or a mean has fewer than that of the first step.
    bool is_uneven() const noexcept { return m_is_uneven; }

private:
    struct group {
        double value = 0;  // for a mean, the sum
        std::uint64_t count = 0;
    };

    combination m_how;
    std::uint32_t m_expected;
    bool m_is_pruning;
    std::map<std::int64_t, group> m_groups;
    std::int64_t m_size = 0;
    std::int64_t m_last_closed = -1;
    bool m_is_ambiguous = false, m_has_late_value = false, m_is_uneven = false;
};

}  // namespace covey::tune::detail
