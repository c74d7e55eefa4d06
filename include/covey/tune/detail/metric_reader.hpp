// Finds metrics in the output of a program.
#pragma once

#include <covey/tune/record.hpp>

#include <optional>

namespace covey::tune::detail {

/// Returns the number after the first whole word `name` that has one, as in `name=1`, `name: 1`, `name 1` or `"name": 1`.
std::optional<double> number_after(std::string_view line, std::string_view name);

/// Reads lines as a terminal would leave them: what a carriage return overwrites, such as a progress bar, and colors do not count. A
/// state machine without I/O.
class metric_reader {
public:
    static constexpr std::size_t max_line = 1 << 16;  ///< The rest of a longer line is ignored.

    /// Needs at least one metric. Without the name of a step, each value of the first metric is the next step, from 1.
    metric_reader(std::vector<std::string> metrics, std::string step);

    /// Reads more output, or with an empty piece its end. Returns the new reports, whose steps increase.
    std::vector<measurement> read(std::string_view piece);
    /// Returns the last value of each metric.
    const std::vector<std::optional<double>>& values() const noexcept { return m_values; }
    /// Returns false if a step was named and has not been seen.
    bool knows_step() const noexcept { return m_step_name.empty() || m_step >= 0; }

private:
    void end_line(std::vector<measurement>& reports);

    std::vector<std::string> m_metrics;
    std::string m_step_name;
    std::vector<std::optional<double>> m_values;
    std::string m_line;
    bool m_has_returned = false;  // the next character overwrites the line
    bool m_is_in_escape = false;
    std::int64_t m_step;
    std::int64_t m_reported_step = -1;
};

}  // namespace covey::tune::detail
