// zoned_time<Duration, Zone>: the field of a row type for a timestamp column with a time zone.
#pragma once

#include <array>
#include <chrono>
#include <compare>
#include <concepts>
#include <cstddef>
#include <string_view>

namespace covey::data {

namespace detail {

/// A string literal as a template argument.
template <std::size_t Size>
struct zone_name {
    constexpr zone_name(const char (&name)[Size]) noexcept : characters(std::to_array(name)) {}
    constexpr std::string_view text() const noexcept { return {characters.data(), Size - 1}; }

    std::array<char, Size> characters;
};

}  // namespace detail

/// An instant whose column has a time zone, such as "UTC" or "Europe/Paris". The column of a plain `sys_time` has none. Reading a column
/// of another zone keeps the instant.
template <class Duration = std::chrono::microseconds, detail::zone_name Zone = "UTC">
    requires std::integral<typename Duration::rep> && (!Zone.text().empty())
class zoned_time {
public:
    /// The start of 1970 in UTC.
    constexpr zoned_time() noexcept = default;
    /// This instant.
    constexpr zoned_time(std::chrono::sys_time<Duration> instant) noexcept : m_instant(instant) {}

    /// Returns the instant.
    constexpr std::chrono::sys_time<Duration> get_sys_time() const noexcept { return m_instant; }

    /// Compares the instants.
    friend constexpr auto operator<=>(const zoned_time&, const zoned_time&) noexcept = default;

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_instant);
    }

private:
    std::chrono::sys_time<Duration> m_instant{};
};

}  // namespace covey::data
