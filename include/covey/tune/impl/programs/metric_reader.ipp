#pragma once

#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/impl/programs/line_forms.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune::detail {

namespace {

bool is_valid_step(double step) noexcept { return step >= 0 && step < max_integer; }

bool shows_same(std::optional<double> a, std::optional<double> b) noexcept {
    return a && b && (*a == *b || (std::isnan(*a) && std::isnan(*b)));
}

/// Returns true for a row of a table that rounds the previous value, as "accuracy   0.99   899" does after "accuracy: 0.9911".
bool repeats_rounded(const printed_number& number, std::string_view line, std::optional<double> previous) {
    const std::size_t point = number.text.rfind('.');
    if (!previous || *previous == number.value || point == std::string_view::npos || !is_in_table(number, line)) return false;
    const std::string_view decimals = number.text.substr(point + 1, number.text.find(' ', point) - point - 1);
    return decimals.find_first_not_of("0123456789") == std::string_view::npos &&
           std::abs(*previous - number.value) <= 0.500001 * std::pow(10.0, -static_cast<double>(decimals.size()));
}

/// Returns true if a later step replaces a frame whose step no line has named, as in one bar over all epochs.
bool overwrites_step(const std::optional<measurement>& shown, std::int64_t last_named, std::int64_t step) noexcept {
    return shown && shown->step > last_named && step > shown->step;
}

}  // namespace

metric_reader::metric_reader(std::vector<std::string> metrics, std::string step, source from, const metric_rules& rules)
    : m_names{std::move(metrics), std::move(step), rules.selection},
      m_source(from),
      m_rules(rules),
      m_steps(m_names.metrics.size(), step_values(rules)),
      m_is_returned(m_names.metrics.size()),
      m_values(m_names.metrics.size()),
      m_units(m_names.metrics.size()),
      m_kinds(m_names.metrics.size()),
      m_step(m_names.step.empty() ? 0 : -1),
      m_is_stated(m_names.metrics.size()) {}

std::vector<measurement> metric_reader::read(std::string_view piece) {
    for (const char c : piece) {
        if (c == '\n') {
            end_line();
        } else if (c == '\x1b' || m_is_in_escape) {
            m_is_in_escape = (c < 'a' || c > 'z') && (c < 'A' || c > 'Z');
        } else if (c == '\r') {
            m_has_returned = true;
        } else {
            if (std::exchange(m_has_returned, false)) end_frame();
            if (m_line.size() < max_line) m_line += c;
        }
    }
    if (piece.empty()) {
        end_line();
        end_bar_step();
    }
    return std::exchange(m_reports, {});
}

std::vector<measurement> metric_reader::add(const std::vector<metric_record>& records) {
    for (const metric_record& each : records) add_record(each, true);
    return std::exchange(m_reports, {});
}

std::vector<measurement> metric_reader::finish() {
    for (std::size_t i = 0; is_combining() && i < m_steps.size(); ++i) close_steps(i, true);
    return std::exchange(m_reports, {});
}

bool metric_reader::is_selected(std::string_view line) const {
    return std::all_of(m_rules.selection.begin(), m_rules.selection.end(),
                       [line](const selector& each) { return each.matches_line(line); });
}

void metric_reader::end_frame() {
    const std::string frame = std::exchange(m_line, {});
    if (frame.empty()) return;
    const bool is_cleared = frame.find_first_not_of(' ') == std::string::npos;
    if (is_cleared) m_frames = 0;  // what follows is another bar, or plain text
    if (is_cleared || m_source != source::text || m_is_stated.front() || !is_selected(frame)) return;
    const std::optional<double> value = number_after(frame, m_names.metrics.front());
    if (m_names.step.empty()) {
        if (value && (m_rules.takes_best_step || is_combining())) {
            m_warnings.insert("without `step`, only the last frame of a progress bar counts, so `result` and `combine` miss its other \"" +
                              m_names.metrics.front() + "\" values; show the step in the bar, and name it");
        }
        return;
    }
    if (m_frames++ == 0) m_first_in_line = value;
    const std::vector<printed_number> labels = numbers_after(frame, m_names.step, true);
    if (labels.empty() || !is_valid_step(labels.front().value)) return;
    const auto step = static_cast<std::int64_t>(labels.front().value);
    const bool is_carried = m_last_shown && step > m_last_shown->step && shows_same(value, m_last_shown->value);
    if (!m_is_bar && (is_carried || (m_frames > 1 && overwrites_step(m_last_shown, m_step, step)))) {
        m_is_bar = true;
        m_evidence.trust = std::min(m_evidence.trust, certainty::assumed);
        m_step = m_last_shown->step;
        m_pending = m_last_shown->value;
    }
    if (m_is_bar) return read_text(frame);
    m_last_shown = value ? std::optional(measurement{step, *value}) : std::nullopt;
}

void metric_reader::end_line() {
    const std::string line = std::exchange(m_line, {});
    const std::vector<printed_number> labels = m_frames != 0 ? numbers_after(line, m_names.step, true) : std::vector<printed_number>();
    if (!m_is_bar && !labels.empty() && is_valid_step(labels.front().value) &&
        overwrites_step(m_last_shown, m_step, static_cast<std::int64_t>(labels.front().value))) {
        m_line = line;  // the bar's second step is its last
        end_frame();
    }
    if (!read_stated(line)) read_text(line);
    m_has_returned = m_is_in_escape = false;
    m_frames = 0;
    m_first_in_line.reset();
}

bool metric_reader::read_stated(std::string_view line) {
    if (m_source == source::marked_lines) {
        if (line == pruned_mark) m_is_pruned = true;
        if (line == idle_mark) m_is_idle = true;
        if (line.starts_with(warning_mark)) m_warnings.emplace(line.substr(warning_mark.size()));
        for (const std::string_view mark : {report_mark, result_mark}) {
            if (!line.starts_with(mark)) continue;
            if (mark == report_mark) ++m_marked_reports;
            for (const metric_record& each : read_json_records(line.substr(mark.size()), m_names)) add_record(each, mark == report_mark);
        }
        return true;
    }
    if (!line.starts_with('{')) return false;
    const std::vector<metric_record> records = read_json_records(line, m_names);
    // Without its own step, a line may belong to the one that the text before it names.
    if (records.size() != 1 || !(records.front().step || m_names.step.empty() || m_is_stated.front())) return false;
    add_record(records.front(), true);
    return true;
}

void metric_reader::add_record(const metric_record& record, bool is_report) {
    if (is_report && !record.is_selected) return;
    if (m_ambiguity.empty() && !record.unreadable.empty()) m_ambiguity = "stated \"" + record.unreadable + "\", which is not a number";
    if (!m_ambiguity.empty()) return;
    const bool has_step = record.step && is_valid_step(*record.step);
    if (has_step) m_step = static_cast<std::int64_t>(*record.step);
    for (std::size_t i = 0; i < m_values.size(); ++i) {
        const std::optional<double> value = record.values[i];
        if (!value || m_is_returned[i]) continue;
        m_is_stated[i] = true;
        m_is_returned[i] = !is_report;
        if (!is_report || !is_combining() || !knows_step()) m_values[i] = value;
        if (!is_report) continue;
        if (has_step || m_names.step.empty()) {
            observe(i, *value);
        } else if (is_combining()) {
            m_warnings.insert("a value of \"" + m_names.metrics[i] + "\" has no step, so `combine` leaves it out");
        } else {
            compare(i, *value);
        }
    }
}

bool metric_reader::accept(const printed_number& number, std::size_t metric) {
    if (!m_ambiguity.empty()) return false;
    const std::string quoted = "printed \"" + std::string(number.text) + "\"";
    if (number.is_ambiguous) m_ambiguity = quoted + ", which is ambiguous; print a plain number such as 1234.5";
    if (m_ambiguity.empty() && metric < m_units.size() && !number.unit.empty()) {
        std::string& unit = m_units[metric];
        if (!unit.empty() && unit != number.unit) m_ambiguity = quoted + " after a value in " + unit + "; print all in the same unit";
        unit = number.unit;
        m_warnings.insert("the unit \"" + unit + "\" of \"" + m_names.metrics[metric] + "\" is ignored, so all trials must use it");
    }
    return m_ambiguity.empty();
}

void metric_reader::read_text(std::string_view line) {
    const std::vector<printed_number> labels = numbers_after(line, m_names.step, true);
    const bool has_step = !labels.empty() && accept(labels.front(), m_units.size()) && is_valid_step(labels.front().value);
    if (has_step) move_to(labels.front().value, number_after(line, m_names.metrics.front()));
    if (!is_selected(line)) return;
    for (std::size_t i = 0; i < m_values.size(); ++i) {
        const std::vector<printed_number> numbers = numbers_after(line, m_names.metrics[i]);
        if (!numbers.empty() && m_is_stated[i])
            m_warnings.insert("the command states \"" + m_names.metrics[i] + "\" as JSON, so other lines with that name do not count");
        if (numbers.empty() || m_is_stated[i] || !accept(numbers.front(), i)) continue;
        if (repeats_rounded(numbers.front(), line, m_values[i])) continue;
        const double value = numbers.front().value;
        if (!is_combining() || !knows_step()) m_values[i] = value;
        if (std::exchange(m_kinds[i], numbers.front().kind).value_or(numbers.front().kind) != numbers.front().kind) {
            m_warnings.insert("lines give \"" + m_names.metrics[i] + "\" for different things, and all count; name one, such as \"val " +
                              m_names.metrics[i] + "\"");
        }
        if (i == 0 && m_is_bar) m_pending = value;
        if (i == 0 && !m_is_bar) {
            if (has_step) m_last_shown = measurement{m_step, value};
            if (!knows_step()) m_evidence.may_precede_step = true;
            // A bar that shows a value from its start has it from the step before.
            if (m_frames > 1 && shows_same(m_first_in_line, value)) m_evidence.trust = certainty::unknown;
        }
        if (!m_is_bar) observe(i, value);
        if (m_is_bar && i != 0) m_values[i] = value;
        for (const printed_number& other : numbers) {
            if (m_is_bar || shows_same(other.value, value)) continue;
            m_warnings.insert("a line has several values of \"" + m_names.metrics[i] + "\", and the first counts; give each its own name");
            if (i == 0 && knows_step()) m_samples.push_back({m_step, other.value});
        }
    }
}

void metric_reader::move_to(double step, std::optional<double> shown) {
    if (static_cast<std::int64_t>(step) == m_step) return;
    end_bar_step();
    m_step = static_cast<std::int64_t>(step);
    m_opening = shown;
}

void metric_reader::end_bar_step() {
    const std::optional<double> last = std::exchange(m_pending, std::nullopt);
    if (!last) return;
    if (shows_same(last, m_opening) && m_previous && !shows_same(last, m_previous)) m_evidence.trust = certainty::unknown;
    m_previous = last;
    observe(0, *last);
}

void metric_reader::observe(std::size_t metric, double value) {
    if (!knows_step()) return;
    if (!is_combining()) {
        compare(metric, value);
        if (metric == 0) report({m_names.step.empty() ? ++m_step : m_step, value});
        return;
    }
    step_values& known = m_steps[metric];
    const std::int64_t count = m_rules.values_per_step, position = count == 0 ? 1 : 1 + known.size() / count;
    known.add(m_names.step.empty() ? position : m_step, value);
    close_steps(metric, false);
}

void metric_reader::compare(std::size_t metric, double value) {
    if (m_names.step.empty() || !knows_step() || m_steps[metric].is_ambiguous()) return;
    m_steps[metric].add(m_step, value);
    if (!m_steps[metric].is_ambiguous()) return;
    m_warnings.insert("one \"" + m_names.step + "\" has several values of \"" + m_names.metrics[metric] +
                      "\", or the steps start over, as with phases, folds or ranks. The first value prunes and the last is the result, so "
                      "the wrong trial may win; set `select`, such as phase=val, or `combine`, such as mean");
}

void metric_reader::close_steps(std::size_t metric, bool is_end) {
    step_values& known = m_steps[metric];
    const std::string& name = m_names.metrics[metric];
    if (known.has_late_value() && m_ambiguity.empty()) {
        m_ambiguity = "gave another \"" + name +
                      "\" for a step that was already reported; give `combine` the number of values of each step, as in mean:5";
    }
    for (const measurement& each : known.take_closed(is_end)) {
        if (!m_is_returned[metric]) m_values[metric] = each.value;
        if (metric == 0) report(each);
    }
    if (known.is_uneven()) m_warnings.insert("some steps lack values of \"" + name + "\", and `combine` takes those that they have");
}

void metric_reader::report(measurement point) {
    m_samples.push_back(point);
    if (point.step > m_reported_step) m_reports.push_back(point);
    m_reported_step = std::max(m_reported_step, point.step);
}

}  // namespace covey::tune::detail
