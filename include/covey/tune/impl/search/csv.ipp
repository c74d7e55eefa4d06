// The export of a study as comma-separated values.
#pragma once

#include <covey/tune/detail/space.hpp>
#include <covey/tune/results.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune {

namespace {

void append_csv_row(std::string& to, const std::vector<std::string>& cells) {
    for (const std::string& cell : cells) {
        const bool is_quoted = cell.find_first_of(",\"\r\n") != std::string::npos;
        if (is_quoted) to += '"';
        for (const char c : cell) to.append(c == '"' ? 2 : 1, c);
        if (is_quoted) to += '"';
        to += &cell != &cells.back() ? "," : "\r\n";
    }
}

}  // namespace

std::string results::csv() const {
    const std::vector<std::string> names = detail::parameter_names(m_trials);
    const std::vector<std::string> tail{"step", "seconds", "restarts", "error"};
    std::vector<std::string> cells{"trial", "state"};
    for (const std::string& name : detail::objective_names(m_history, m_directions.size())) {
        const bool is_taken = name == "trial" || name == "state" || std::find(tail.begin(), tail.end(), name) != tail.end();
        cells.push_back(is_taken ? "metric_" + name : name);
    }
    for (const std::string& name : names) cells.push_back("param_" + name);
    cells.insert(cells.end(), tail.begin(), tail.end());
    std::string text;
    append_csv_row(text, cells);
    for (const trial_record& each : m_trials) {
        cells = {std::to_string(each.number), std::string(to_string(each.state))};
        cells.push_back(std::isnan(each.value()) ? "" : detail::format_number(each.value()));
        for (std::size_t goal = 1; goal < m_directions.size(); ++goal)
            cells.push_back(goal < each.values.size() ? detail::format_number(each.values[goal]) : "");
        for (const std::string& name : names) {
            const parameter* const used = each.find(name);
            cells.push_back(used != nullptr ? detail::typed_text(*used) : "");
        }
        cells.push_back(each.reports.empty() ? "" : std::to_string(each.reports.back().step));
        cells.insert(cells.end(), {detail::format_number(each.seconds, 6), std::to_string(each.restarts), each.error});
        append_csv_row(text, cells);
    }
    return text;
}

}  // namespace covey::tune
