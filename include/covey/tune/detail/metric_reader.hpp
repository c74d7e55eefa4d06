// Turns the output of a program, or the records that it states, into reports and a result.
#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>
#include <covey/tune/detail/metric_formats.hpp>
#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/step_values.hpp>
#include <covey/tune/record.hpp>

#include <set>
#include <utility>

namespace covey::tune::detail {

/// Reads lines as a terminal would leave them: colors and what a carriage return overwrites do not count. The exception is a progress bar
/// that spans several steps, whose last frame of each step counts. A state machine without I/O.
class metric_reader {
public:
    static constexpr std::size_t max_line = 1 << 16;  ///< The rest of a longer line is ignored.
    /// With `marked_lines`, a record follows one of these. The second kind is a result, and no report. @{
    static constexpr std::string_view report_mark = "covey.tune report ", result_mark = "covey.tune result ";
    /// @}
    /// This line says that the trial has pruned itself.
    static constexpr std::string_view pruned_mark = "covey.tune pruned";
    /// A warning for the user follows this.
    static constexpr std::string_view warning_mark = "covey.tune warning ";
    /// This line says that the trial has ended without a failure, and that the command waits for another.
    static constexpr std::string_view idle_mark = "covey.tune idle";
    enum class source : std::uint8_t { text, marked_lines };

    /// Needs at least one metric. Without the name of a step, each value of the first metric is the next step, from 1.
    metric_reader(std::vector<std::string> metrics, std::string step, source from = source::text, const metric_rules& rules = {});

    /// Reads more output, or with an empty piece its end. Returns the new reports, whose steps increase.
    std::vector<measurement> read(std::string_view piece);
    /// The same for records from a file.
    std::vector<measurement> add(const std::vector<metric_record>& records);
    /// Returns the reports of the steps that were still open to be combined. Call it when the command has succeeded.
    std::vector<measurement> finish();

    /// Returns the last value of each metric, or with a combination that of its highest closed step.
    const std::vector<std::optional<double>>& values() const noexcept { return m_values; }
    /// Returns false if a step was named and has not been seen.
    bool knows_step() const noexcept { return m_names.step.empty() || m_step >= 0; }
    /// Returns every new value of the first metric that has a step, including those that are no reports.
    std::vector<measurement> take_samples() { return std::exchange(m_samples, {}); }
    /// Returns how many new lines had `report_mark`.
    std::size_t take_marked_reports() noexcept { return std::exchange(m_marked_reports, 0); }
    /// Returns true after `pruned_mark`.
    bool is_pruned() const noexcept { return m_is_pruned; }
    /// Returns true after `idle_mark`.
    bool is_idle() const noexcept { return m_is_idle; }
    /// Returns how sure it is that the samples belong to their steps.
    const step_evidence& evidence() const noexcept { return m_evidence; }
    /// Returns why a number could not be read, or nothing. No later value counts.
    const std::string& ambiguity() const noexcept { return m_ambiguity; }
    const std::set<std::string>& warnings() const noexcept { return m_warnings; }

private:
    void end_frame();
    void end_line();
    bool read_stated(std::string_view line);
    void read_text(std::string_view line);
    void add_record(const metric_record& record, bool is_report);
    /// Returns false if the number cannot be used.
    bool accept(const printed_number& number, std::size_t metric);
    void move_to(double step, std::optional<double> shown);
    void end_bar_step();
    /// Takes a value of the current step.
    void observe(std::size_t metric, double value);
    void compare(std::size_t metric, double value);
    void close_steps(std::size_t metric, bool is_end);
    void report(measurement point);
    bool is_combining() const noexcept { return m_rules.combine != combination::none; }
    bool is_selected(std::string_view line) const;

    metric_names m_names;
    source m_source;
    metric_rules m_rules;
    std::vector<step_values> m_steps;  // by metric
    std::vector<bool> m_is_returned;   // by metric: it has had `result_mark`
    std::vector<std::optional<double>> m_values;
    std::vector<std::string> m_units;                      // by metric
    std::vector<std::optional<std::string_view>> m_kinds;  // by metric, of its latest printed value
    std::int64_t m_step;
    std::int64_t m_reported_step = -1;
    std::vector<measurement> m_reports, m_samples;
    std::size_t m_marked_reports = 0;
    bool m_is_pruned = false, m_is_idle = false;
    step_evidence m_evidence;
    std::string m_ambiguity;
    std::set<std::string> m_warnings;
    std::vector<bool> m_is_stated;  // by metric: a record has had it, so text does not count

    std::string m_line;
    bool m_has_returned = false;  // the next character overwrites the line
    bool m_is_in_escape = false;
    std::size_t m_frames = 0;                    // that this line has overwritten
    std::optional<double> m_first_in_line;       // the value in the first of them
    std::optional<measurement> m_last_shown;     // by any frame or line that names its step
    bool m_is_bar = false;                       // a value has been carried over
    std::optional<double> m_opening, m_pending;  // what the bar showed first and last in this step
    std::optional<double> m_previous;            // and last in the step before
};

}  // namespace covey::tune::detail
