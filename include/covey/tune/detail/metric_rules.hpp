// Which of a command's values count, and how they become reports and a result.
#pragma once

#include <covey/tune/combination.hpp>

#include <array>
#include <string>
#include <string_view>
#include <vector>

namespace covey::tune::detail {

inline constexpr std::array<std::string_view, 6> combination_names{"none", "mean", "min", "max", "first", "last"};

/// A condition on a row, an object or a line.
struct selector {
    std::string name;  ///< empty: the value may be anywhere
    std::string value;

    /// Returns true if this cell or member meets it. Numbers are compared by value.
    bool matches_field(std::string_view field, std::string_view text) const;
    /// Returns true if the line has the value as a whole word, after the name if there is one.
    bool matches_line(std::string_view line) const;
};

/// Which step gives a trial its result, if the user has said so.
enum class result_step : std::uint8_t { unstated, last, best };

struct metric_rules {
    std::vector<selector> selection{};
    combination combine = combination::none;
    std::uint32_t values_per_step = 0;  ///< 0: unknown
    result_step result = result_step::unstated;
    std::vector<std::string> patterns{};  ///< see `numbers_in_pattern`
    bool is_pruning = false;              ///< reports are needed while the command runs

    /// Returns words such as " with phase=val", or nothing.
    std::string describe_selection() const;
};

}  // namespace covey::tune::detail
