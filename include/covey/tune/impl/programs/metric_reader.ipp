#pragma once

#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/space.hpp>

#include <algorithm>

namespace covey::tune::detail {

namespace {

std::optional<std::int64_t> as_step(std::optional<double> number) noexcept {
    return number && *number >= 0 && *number < max_integer ? std::optional(static_cast<std::int64_t>(*number)) : std::nullopt;
}

std::string in_quotes(std::string_view text) { return std::string("\"").append(text).append("\""); }

std::string lacking_step(const std::string& metric) {
    return "gave several values of " + in_quotes(metric) +
           " without a step. For epochs, name the `step`, or set `result` to last or best. For folds, set `combine` to mean. To leave "
           "some out, set `select`";
}

std::string not_plain(const printed_number& number, const std::string& name) {
    return "printed " + in_quotes(number.text) + " for " + in_quotes(name) +
           ", which is no plain number such as 1234.5. If a unit or other text follows the number, describe it with `pattern`";
}

std::string several_on_line(const std::string& metric) {
    return "printed several values of " + in_quotes(metric) + " on one line. Say which one counts with `pattern`, such as " +
           in_quotes("val " + metric + " {" + metric + "}") + ", or with a longer name";
}

}  // namespace

metric_reader::metric_reader(std::vector<std::string> metrics, std::string step, source from, const metric_rules& rules)
    : m_names{std::move(metrics), std::move(step), rules.selection},
      m_source(from),
      m_rules(rules),
      m_series(m_names.metrics.size(), series{step_values(rules)}),
      m_counts_steps(m_names.step.empty() && rules.result != result_step::unstated) {}

void metric_reader::read(std::string_view piece) {
    for (const char c : piece.empty() ? "\n" : piece) {
        if (c == '\n' || c == '\r') {
            m_source == source::text ? read_text(m_line) : read_marked(m_line);
            m_line.clear();
            m_is_in_escape = false;
        } else if (c == '\x1b' || m_is_in_escape) {
            m_is_in_escape = (c < 'a' || c > 'z') && (c < 'A' || c > 'Z');
        } else if (m_line.size() < max_line) {
            m_line += c;
        }
    }
}

void metric_reader::add(const std::vector<metric_record>& records) {
    for (const metric_record& each : records) add_record(each);
}

void metric_reader::finish() {
    for (std::size_t i = 0; i < m_series.size(); ++i) close_steps(i, true);
}

std::optional<double> metric_reader::result(std::size_t metric) const {
    const series& own = m_series[metric];
    return own.returned || !own.steps.last() ? own.returned : own.steps.last()->value;
}

bool metric_reader::has_diverged(std::size_t metric) const {
    const series& own = m_series[metric];
    std::map<std::int64_t, std::size_t> gaps;  // by position
    for (const blank& each : own.blanks) {
        if ((each.fields & ~own.fields).any()) continue;  // a record of another kind, such as one for training
        if (is_combining() && (m_names.step.empty() || own.steps.has(each.step))) return true;
        ++gaps[each.position];
    }
    const std::size_t last = gaps[own.steps.size()];
    return last != 0 && std::count_if(gaps.begin(), gaps.end(), [last](const auto& each) { return each.second >= last; }) == 1;
}

std::string metric_reader::problem(bool allows_counting) const {
    const bool is_unclear = !allows_counting && m_counts_steps && !is_combining() && m_rules.result == result_step::unstated;
    for (std::size_t i = 0; is_unclear && m_problem.empty() && i < m_series.size(); ++i) {
        if (m_series[i].varies && !m_series[i].returned) return lacking_step(m_names.metrics[i]);
    }
    return m_problem;
}

void metric_reader::refuse(std::string why) {
    if (m_problem.empty()) m_problem = std::move(why);
}

void metric_reader::read_marked(std::string_view line) {
    m_is_pruned = m_is_pruned || line == pruned_mark;
    m_is_idle = m_is_idle || line == idle_mark;
    m_counts_steps = m_counts_steps || line == counted_mark;
    if (line.starts_with(warning_mark)) m_warnings.emplace(line.substr(warning_mark.size()));
    if (line.starts_with(problem_mark)) refuse(std::string(line.substr(problem_mark.size())));
    if (line.starts_with(report_mark)) {
        ++m_marked_reports;
        add(read_json_records(line.substr(report_mark.size()), m_names));
    }
    if (!line.starts_with(result_mark)) return;
    m_has_returned = true;
    for (const metric_record& each : read_json_records(line.substr(result_mark.size()), m_names)) {
        for (std::size_t i = 0; i < m_series.size(); ++i) m_series[i].returned = each.values[i];
    }
}

std::vector<printed_number> metric_reader::numbers_in(std::string_view line, const std::string& name, bool is_step) const {
    bool has_pattern = false;
    for (const std::string& each : m_rules.patterns) {
        if (each.find("{" + name + "}") == std::string::npos) continue;
        has_pattern = true;
        if (std::vector<printed_number> found = numbers_in_pattern(line, each, name); !found.empty()) return found;
    }
    return has_pattern ? std::vector<printed_number>() : numbers_after(line, name, is_step);
}

void metric_reader::read_text(std::string_view line) {
    const std::vector<printed_number> steps = numbers_in(line, m_names.step, true);
    if (!steps.empty() && as_step(steps.front().value)) m_step = as_step(steps.front().value);
    const auto matches = [line](const selector& each) { return each.matches_line(line); };
    if (!std::all_of(m_rules.selection.begin(), m_rules.selection.end(), matches)) return;
    for (std::size_t i = 0; i < m_series.size(); ++i) {
        const std::vector<printed_number> numbers = numbers_in(line, m_names.metrics[i], false);
        for (const printed_number& each : numbers) {
            if (!steps.empty() && !steps.front().value) return refuse(not_plain(steps.front(), m_names.step));
            if (!each.value) return refuse(not_plain(each, m_names.metrics[i]));
            if (!is_combining() && !is_same_value(*each.value, *numbers.front().value)) return refuse(several_on_line(m_names.metrics[i]));
            if (is_combining() || &each == &numbers.front()) observe(i, *each.value, m_step, false);
        }
    }
}

void metric_reader::add_record(const metric_record& record) {
    if (!record.is_selected) return;
    if (!record.unreadable.empty()) refuse("stated " + in_quotes(record.unreadable) + ", which is no plain number such as 1234.5");
    const std::optional<std::int64_t> step = as_step(record.step);
    if (step) m_step = step;
    for (std::size_t i = 0; i < m_series.size(); ++i) {
        series& own = m_series[i];
        if (record.values[i]) {
            own.fields |= record.fields;
            observe(i, *record.values[i], step, record.is_earlier);
        } else if (record.blanks[i]) {
            own.blanks.push_back({step.value_or(-1), own.steps.size(), record.fields});
        }
    }
}

void metric_reader::observe(std::size_t metric, double value, std::optional<std::int64_t> step, bool may_replace) {
    series& own = m_series[metric];
    const std::string& name = m_names.metrics[metric];
    if (!own.first) own.first = value;
    own.varies = own.varies || !is_same_value(value, *own.first);
    (step ? own.has_steps : own.lacks_steps) = true;
    if (own.has_steps && own.lacks_steps) {
        return refuse("gave a value of " + in_quotes(name) + " without its " + in_quotes(m_names.step) +
                      ". Give the step with each value, or leave that one out with `select`");
    }
    const std::int64_t per_step = is_combining() ? m_rules.values_per_step : m_counts_steps ? 1 : 0;
    if (own.steps.add(step.value_or(per_step == 0 ? 1 : 1 + own.steps.size() / per_step), value, may_replace)) {
        close_steps(metric, false);
    } else if (is_combining()) {
        refuse("gave another " + in_quotes(name) +
               " for a step that was already reported. Give `combine` the number of values of each step, as in mean:5");
    } else if (step) {
        refuse("gave several values of " + in_quotes(name) + " for " + m_names.step + " " + std::to_string(*step) +
               ". Say which one counts with `select`, such as phase=val, or with `combine`, such as mean for folds or last for a "
               "progress bar");
    } else {
        refuse(m_names.step.empty() ? lacking_step(name)
                                    : "gave several values of " + in_quotes(name) + " before any " + in_quotes(m_names.step) +
                                          ". Check the name of the `step`, whose case matters");
    }
}

void metric_reader::close_steps(std::size_t metric, bool is_end) {
    const std::vector<measurement> closed = m_series[metric].steps.take_closed(is_end);
    if (metric == 0 && knows_step()) m_samples.insert(m_samples.end(), closed.begin(), closed.end());
}

}  // namespace covey::tune::detail
