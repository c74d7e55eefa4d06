// Finds a named number in a line of text.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

namespace covey::tune::detail {

struct printed_number {
    std::optional<double> value;  ///< none if it goes on in a way that could change it, as in "1,234.5", "0,25" or "1.2k"
    std::string_view text;        ///< its whole word
};

/// Returns the number after each whole word `name` that has one, as in `name=1`, `name: 1`, `name 1` or `"name": 1`. A step may also be
/// written `name [1/9]` or `name 1:50`, and the step "[" is a number in brackets at the start of the line.
std::vector<printed_number> numbers_after(std::string_view line, std::string_view name, bool is_step = false);
/// Returns the number at `{name}` for each match of the pattern in the line. Each `{...}` stands for a number, `*` for any text, and a
/// space for any spaces.
std::vector<printed_number> numbers_in_pattern(std::string_view line, std::string_view pattern, std::string_view name);

}  // namespace covey::tune::detail
