// One line of metrics.csv.
#pragma once

#include <covey/train/impl/metrics/csv_row.hpp>
#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

inline void metrics_row(bytes_view bytes) {
    const auto row = train::detail::parse_row(as_text(bytes));
    if (!row) return;
    std::string line;
    train::detail::append_row(line, row->step, 0, row->name, row->value);
    require(line.find('\n') == line.size() - 1, "a row spans several lines");
    const auto again = train::detail::parse_row(line);
    require(again && again->step == row->step && again->name == row->name, "a row changes when it is written again");
    require(again->value == row->value || (std::isnan(again->value) && std::isnan(row->value)), "a value changes when it is written again");
}

}  // namespace covey_fuzz
