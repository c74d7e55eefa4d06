// The types of option fields that hold text or a list. They never dangle, and copying one allocates nothing.
#pragma once

#include <covey/core/config.hpp>

#include <algorithm>
#include <array>
#include <concepts>
#include <cstddef>
#include <span>
#include <string_view>
#include <type_traits>
#include <utility>

// Declares std::formatter. libstdc++'s <format> would cost a file that includes covey a sixth more.
#if __has_include(<bits/formatfwd.h>)
#include <bits/formatfwd.h>
#else
#include <chrono>
#endif

namespace covey {

namespace detail {

/// Returns a zero-terminated, aligned copy that lives as long as the process. Equal contents share one copy. Thread-safe. Throws
/// errc::overloaded beyond the limit `option_bytes_max`.
const void* intern(const void* data, std::size_t size);

template <class Text>
concept text_source = std::convertible_to<const Text&, std::string_view>;

template <class Range, class List, class Span>
concept other_range = !std::is_same_v<std::remove_cvref_t<Range>, Span> && !std::is_base_of_v<List, std::remove_cvref_t<Range>> &&
                      std::convertible_to<Range, Span>;

/// std::filesystem::path accepts a string_view but no class derived from it. The conversion is a template to keep its header out.
class option_view : public std::string_view {
public:
    constexpr option_view() noexcept = default;
    constexpr explicit option_view(std::string_view text) noexcept : std::string_view(text) {}

    template <class Path>
        requires requires { Path::preferred_separator; }
    operator Path() const {
        return Path(substr());
    }
};

}  // namespace detail

/// A `std::string_view` that never dangles: it refers to a copy of the text that is kept, once for each distinct text, until the process
/// ends. For options that take few distinct values, such as resources, labels and paths.
class option_text : public detail::option_view {
public:
    constexpr option_text() noexcept = default;
    /// Copies the text. Throws errc::overloaded beyond the limit `option_bytes_max`. @{
    template <detail::text_source Text>
    constexpr option_text(const Text& text) : option_view(kept(text)) {}
    constexpr option_text(const char* text, std::size_t count) : option_view(kept({text, count})) {}
    /// @}

private:
    static constexpr std::string_view kept(std::string_view text) {
        if (std::is_constant_evaluated()) return text;  // the compiler checks its lifetime
        if (text.empty()) return "";
        return {static_cast<const char*>(detail::intern(text.data(), text.size())), text.size()};
    }
};

/// A `std::string_view` that stores its text in place, for names of which a program may use any number. Text beyond 255 bytes is cut
/// off, which leaves a name that is still refused as too long.
class option_name : public detail::option_view {
public:
    constexpr option_name() noexcept = default;
    /// Copies the text. @{
    template <detail::text_source Text>
    constexpr option_name(const Text& text) noexcept {
        keep(text);
    }
    constexpr option_name(const char* text, std::size_t count) noexcept { keep({text, count}); }
    constexpr option_name(const option_name& other) noexcept : option_view(static_cast<const option_view&>(other)) { keep(other); }
    constexpr option_name& operator=(const option_name& other) noexcept {
        if (this != &other) keep(other);
        return *this;
    }
    /// @}
    ~option_name() = default;

private:
    constexpr void keep(std::string_view text) noexcept {
        if (!std::is_constant_evaluated()) {
            const std::size_t count = text.copy(m_bytes.data(), m_bytes.size() - 1);
            m_bytes[count] = '\0';
            text = {m_bytes.data(), count};
        }
        static_cast<std::string_view&>(*this) = text;
    }

    std::array<char, 256> m_bytes{};
};

/// A `std::span` that refers to a named container, and keeps a copy of a temporary one as option_text does.
template <class T>
    requires std::is_trivially_copyable_v<T>
class option_list : public std::span<const T> {
public:
    constexpr option_list() noexcept = default;
    /// Refers to the same elements.
    constexpr option_list(std::span<const T> elements) noexcept : std::span<const T>(elements) {}
    /// As the constructors of std::span, which would be slow to compile if they were inherited. @{
    template <std::contiguous_iterator First, class End>
    constexpr option_list(First first, End end_or_count) : std::span<const T>(first, end_or_count) {}
    template <detail::other_range<option_list, std::span<const T>> Range>
        requires std::ranges::borrowed_range<Range>
    constexpr option_list(Range&& elements) : std::span<const T>(std::forward<Range>(elements)) {}
    /// @}
    /// Copies the elements of a temporary. Throws errc::overloaded beyond the limit `option_bytes_max`.
    template <detail::other_range<option_list, std::span<const T>> Range>
        requires(!std::ranges::borrowed_range<Range>)
    option_list(Range&& elements) : std::span<const T>(kept(std::forward<Range>(elements))) {}

private:
    static std::span<const T> kept(std::span<const T> elements) {
        if (elements.empty()) return {};
        return {static_cast<const T*>(detail::intern(elements.data(), elements.size_bytes())), elements.size()};
    }
};

}  // namespace covey

/// @cond
template <>
struct std::hash<covey::option_text> : std::hash<std::string_view> {};
template <>
struct std::hash<covey::option_name> : std::hash<std::string_view> {};
template <>
inline constexpr bool std::ranges::enable_borrowed_range<covey::option_text> = true;
template <class T>
inline constexpr bool std::ranges::enable_borrowed_range<covey::option_list<T>> = true;

#if __has_include(<format>)
template <std::same_as<char> Char>
struct std::formatter<covey::option_text, Char> : std::formatter<std::basic_string_view<Char>, Char> {};
template <std::same_as<char> Char>
struct std::formatter<covey::option_name, Char> : std::formatter<std::basic_string_view<Char>, Char> {};
#endif
/// @endcond

#ifndef COVEY_COMPILED
#include <covey/core/impl/option_text.ipp>
#endif
