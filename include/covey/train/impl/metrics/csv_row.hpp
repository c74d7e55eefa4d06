// One line of metrics.csv.
#pragma once

#include <covey/train/impl/metrics/text.hpp>
#include <covey/util/read_number.hpp>

#include <charconv>
#include <cmath>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace covey::train::detail {

inline constexpr std::string_view csv_header = "step,time,name,value";

struct csv_row {
    std::int64_t step = 0;
    std::string name;
    double value = 0;
};

/// Names are quoted. An apostrophe precedes one that a spreadsheet could take for a formula, or that begins with an apostrophe.
inline void append_row(std::string& out, std::int64_t step, double time, std::string_view name, double value) {
    append(out, {std::to_string(step), ",", number_text(time, std::chars_format::fixed, 3), ",\""});
    if (std::string_view("=+-@' ").find(name.front()) != std::string_view::npos) out += '\'';
    for (const char c : name) out.append(c == '"' ? 2 : 1, c);
    append(out, {"\",", std::isnan(value) ? "nan" : number_text(value), "\n"});
}

inline std::string_view without_newline(std::string_view line) noexcept {
    while (line.ends_with('\n') || line.ends_with('\r')) line.remove_suffix(1);
    return line;
}

template <class Number>
bool parse_number(std::string_view text, Number& value) {
    const auto result = util::read_number(text, value);
    return result.ec == std::errc() && result.ptr == text.data() + text.size();
}

/// Returns nothing for a line that is not a row. Accepts what other CSV writers make of a row: unquoted names and CRLF.
inline std::optional<csv_row> parse_row(std::string_view line) {
    line = without_newline(line);
    const std::size_t first = line.find(','), second = line.find(',', first + 1), last = line.rfind(',');
    csv_row row;
    if (second == line.npos || second == last) return std::nullopt;
    if (!parse_number(line.substr(0, first), row.step) || row.step < 0 || !parse_number(line.substr(last + 1), row.value))
        return std::nullopt;
    std::string_view name = line.substr(second + 1, last - second - 1);
    if (name.size() >= 2 && name.starts_with('"') && name.ends_with('"')) name = name.substr(1, name.size() - 2);
    if (name.starts_with('\'')) name.remove_prefix(1);
    for (std::size_t i = 0; i < name.size(); ++i) {
        row.name += name[i];
        if (name.substr(i).starts_with("\"\"")) ++i;
    }
    if (!is_metric_name(row.name)) return std::nullopt;
    return row;
}

}  // namespace covey::train::detail
