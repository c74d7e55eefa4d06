// Finds a named number in a line of text.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

namespace covey::tune::detail {

struct printed_number {
    double value = 0;
    std::string_view text;      ///< the name and the whole word that follows it
    std::string_view unit;      ///< such as "ms"
    std::string_view kind;      ///< "train", "val", "test" or "best", if such a word precedes the name
    bool is_ambiguous = false;  ///< it goes on in a way that could change its value, as in "1,234.5", "0,25" or "1.2k"
};

/// Returns the number after each whole word `name` that has one, as in `name=1`, `name: 1`, `name 1` or `"name": 1`. A counter, such as a
/// step, may be followed directly by another number. Of `name: 1 -> 2` and `name: [1, 2]`, it returns both.
std::vector<printed_number> numbers_after(std::string_view line, std::string_view name, bool is_counter = false);
/// Returns the first of them, unless it is ambiguous.
std::optional<double> number_after(std::string_view line, std::string_view name);

}  // namespace covey::tune::detail
