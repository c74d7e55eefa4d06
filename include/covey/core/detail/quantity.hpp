// Whole numbers with a unit, such as "4GiB" and "200ms".
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

#include <charconv>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace covey::detail {

struct quantity_unit {
    std::string_view name;
    std::uint64_t factor;
};

// Each list is in descending order and ends with the factor 1.
inline constexpr quantity_unit size_units[] = {{"GiB", 1U << 30}, {"MiB", 1U << 20}, {"KiB", 1U << 10}, {"", 1}};
inline constexpr quantity_unit duration_units[] = {{"h", 3'600'000'000'000}, {"min", 60'000'000'000}, {"s", 1'000'000'000},
                                                   {"ms", 1'000'000},        {"us", 1'000},           {"ns", 1}};
inline constexpr quantity_unit no_units[] = {{"", 1}};

/// Formats a value with the largest unit that divides it.
inline std::string format_quantity(std::uint64_t value, std::span<const quantity_unit> units) {
    while (units.size() > 1 && (value == 0 || value % units.front().factor != 0)) units = units.subspan(1);
    return concat({value / units.front().factor, units.front().name});
}

/// Throws errc::bad_argument that names the setting.
inline std::uint64_t parse_quantity(std::string_view text, std::span<const quantity_unit> units, std::string_view setting) {
    std::uint64_t number = 0;
    const auto parsed = std::from_chars(text.data(), text.data() + text.size(), number);
    const std::string_view suffix = text.substr(static_cast<std::size_t>(parsed.ptr - text.data()));
    std::string names;
    for (const quantity_unit& unit : units) {
        if (parsed.ec == std::errc{} && suffix == unit.name && number <= UINT64_MAX / unit.factor) return number * unit.factor;
        if (units.size() > 1) names += concat({(names.empty() ? " of " : ", "), (unit.name.empty() ? "or bytes" : unit.name)});
    }
    throw error(errc::bad_argument, concat({setting, " must be a whole number", names, ", not \"", text, "\""}));
}

}  // namespace covey::detail
