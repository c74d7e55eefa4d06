// Groups the values of one metric by step.
#pragma once

#include <covey/tune/detail/metric_rules.hpp>
#include <covey/tune/record.hpp>

#include <map>
#include <optional>

namespace covey::tune::detail {

/// Gives each step one value. Without a combination, that is its only one. With one, a step is closed when it has `values_per_step`
/// values. If that is unknown, it is closed at the end, or for a pruner when a later step begins. A state machine without I/O.
class step_values {
public:
    explicit step_values(const metric_rules& rules) noexcept
        : m_how(rules.combine), m_expected(rules.values_per_step), m_is_pruning(rules.is_pruning) {}

    /// Returns false if the step already has another value, or was closed. Without a combination, `may_replace` allows that.
    bool add(std::int64_t step, double value, bool may_replace);
    /// Returns the steps that have got their value since the last call. `is_end` closes all, except those that lack some of their values.
    std::vector<measurement> take_closed(bool is_end);

    /// Returns the number of values so far.
    std::int64_t size() const noexcept { return m_size; }
    bool has(std::int64_t step) const { return m_groups.contains(step); }
    /// Returns the highest step that `take_closed` has returned.
    const std::optional<measurement>& last() const noexcept { return m_last; }

private:
    struct group {
        double value = 0;  // for a mean, the sum
        std::uint64_t count = 0;
    };

    combination m_how;
    std::uint32_t m_expected;
    bool m_is_pruning;
    std::map<std::int64_t, group> m_groups;
    std::vector<measurement> m_closed;  // not taken yet
    std::int64_t m_size = 0;
    std::int64_t m_last_closed = -1;
    std::optional<measurement> m_last;
};

/// NaN equals NaN.
bool is_same_value(double a, double b) noexcept;

}  // namespace covey::tune::detail
