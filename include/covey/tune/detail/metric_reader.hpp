// Turns the output of a program, or the records that it states, into one value for each step.
#pragma once

#include <covey/tune/detail/metric_formats.hpp>
#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/step_values.hpp>

#include <set>
#include <utility>

namespace covey::tune::detail {

/// Colors do not count, and a carriage return ends a line. A state machine without I/O.
class metric_reader {
public:
    static constexpr std::size_t max_line = 1 << 16;  ///< The rest of a longer line is ignored.
    /// With `marked_lines`, a record follows one of these. The second says that the function has returned. @{
    static constexpr std::string_view report_mark = "covey.tune report ", result_mark = "covey.tune result ";
    /// @}
    /// This line says that the steps of the reports were counted, and not named.
    static constexpr std::string_view counted_mark = "covey.tune counts steps";
    /// This line says that the trial has ended itself as pruned.
    static constexpr std::string_view pruned_mark = "covey.tune pruned";
    /// A warning for the user follows the first of these, and a `problem` the second. @{
    static constexpr std::string_view warning_mark = "covey.tune warning ", problem_mark = "covey.tune problem ";
    /// @}
    /// This line says that the trial has ended without a failure, and that the command waits for another.
    static constexpr std::string_view idle_mark = "covey.tune idle";
    enum class source : std::uint8_t { text, marked_lines };

    /// Needs at least one metric.
    metric_reader(std::vector<std::string> metrics, std::string step, source from = source::text, const metric_rules& rules = {});

    /// Reads more output, or with an empty piece its end.
    void read(std::string_view piece);
    /// The same for records from a file.
    void add(const std::vector<metric_record>& records);
    /// Closes the steps that were still open to be combined. Call it when the command has succeeded.
    void finish();

    /// Returns the steps that have got their value of the first metric since the last call.
    std::vector<measurement> take_samples() { return std::exchange(m_samples, {}); }
    /// Returns the value that the function has returned, or else that of the highest step.
    std::optional<double> result(std::size_t metric) const;
    bool is_returned(std::size_t metric) const { return m_series[metric].returned.has_value(); }
    /// Returns true if empty cells or nulls stand for NaN: a combined step has one, or more follow the last value than lie between any two.
    bool has_diverged(std::size_t metric) const;
    /// Returns false if a step was named and has not been seen.
    bool knows_step() const noexcept { return m_names.step.empty() || m_step.has_value(); }
    /// Returns true if the steps are only positions, which begin again after a restart.
    bool counts_steps() const noexcept { return m_counts_steps; }
    /// Returns why it is unclear which values count, and the remedy, or nothing. `allows_counting` accepts a function's counted steps.
    std::string problem(bool allows_counting = true) const;

    /// Returns how many new lines had `report_mark`.
    std::size_t take_marked_reports() noexcept { return std::exchange(m_marked_reports, 0); }
    /// Return true after the respective mark. @{
    bool has_returned() const noexcept { return m_has_returned; }
    bool is_pruned() const noexcept { return m_is_pruned; }
    bool is_idle() const noexcept { return m_is_idle; }
    /// @}
    const std::set<std::string>& warnings() const noexcept { return m_warnings; }

private:
    /// A record that has the metric's name, and no value.
    struct blank {
        std::int64_t step = 0;
        std::int64_t position = 0;  // the number of values before it
        metric_record::field_set fields;
    };
    struct series {
        step_values steps;
        std::optional<double> first{}, returned{};
        bool varies = false, has_steps = false, lacks_steps = false;
        metric_record::field_set fields{};  // of the records with a value
        std::vector<blank> blanks{};
    };

    void read_marked(std::string_view line);
    void read_text(std::string_view line);
    std::vector<printed_number> numbers_in(std::string_view line, const std::string& name, bool is_step) const;
    void add_record(const metric_record& record);
    void observe(std::size_t metric, double value, std::optional<std::int64_t> step, bool may_replace);
    void close_steps(std::size_t metric, bool is_end);
    void refuse(std::string why);
    bool is_combining() const noexcept { return m_rules.combine != combination::none; }

    metric_names m_names;
    source m_source;
    metric_rules m_rules;
    std::vector<series> m_series;  // by metric
    std::optional<std::int64_t> m_step;
    std::vector<measurement> m_samples;
    std::string m_problem;
    bool m_counts_steps;

    std::string m_line;
    bool m_is_in_escape = false;
    std::size_t m_marked_reports = 0;
    bool m_has_returned = false, m_is_pruned = false, m_is_idle = false;
    std::set<std::string> m_warnings;
};

}  // namespace covey::tune::detail
