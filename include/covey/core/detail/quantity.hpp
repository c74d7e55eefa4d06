// Settings with a unit, such as "4GiB" and "200ms".
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_numbers.hpp>
#include <covey/core/error.hpp>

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

/// How one kind of quantity is printed and read.
struct quantity_kind {
    std::span<const quantity_unit> units;
    std::string_view form;  ///< for error messages
    std::optional<std::uint64_t> (*read)(std::string_view);
};
inline constexpr quantity_kind count_quantity{no_units, "a whole number", read_count};
inline constexpr quantity_kind size_quantity{size_units, "a size such as 4096, 512M or 1.5GiB", read_size};
inline constexpr quantity_kind duration_quantity{duration_units, "a number with a unit: h, min, s, ms, us, ns, as in 0.5s", read_duration};

/// Formats a value with the largest unit that divides it.
inline std::string format_quantity(std::uint64_t value, std::span<const quantity_unit> units) {
    while (units.size() > 1 && (value == 0 || value % units.front().factor != 0)) units = units.subspan(1);
    return concat({value / units.front().factor, units.front().name});
}

/// Throws errc::bad_argument that names the setting.
inline std::uint64_t parse_quantity(std::string_view text, const quantity_kind& kind, std::string_view setting) {
    if (const std::optional<std::uint64_t> value = kind.read(text)) return *value;
    throw error(errc::bad_argument, concat({setting, " must be ", kind.form, ", not \"", text, "\""}));
}

}  // namespace covey::detail
