// A set of error codes, as small as a number.
#pragma once

#include <covey/core/error.hpp>

#include <concepts>
#include <cstdint>
#include <system_error>

namespace covey {

/// `error_set{errc::link_lost, errc::overloaded}`.
class error_set {
public:
    /// Empty.
    constexpr error_set() noexcept = default;
    /// Of these codes.
    template <std::same_as<errc>... Codes>
        requires(sizeof...(Codes) != 0)
    constexpr error_set(Codes... codes) noexcept : m_bits((bit(codes) | ...)) {}

    /// Whether it is one of them.
    constexpr bool contains(errc code) const noexcept { return (m_bits & bit(code)) != 0; }
    /// False for codes of other libraries.
    bool contains(const std::error_code& code) const noexcept {
        return code.category() == category() && contains(static_cast<errc>(code.value()));
    }

    friend constexpr error_set operator|(error_set a, error_set b) noexcept {
        a.m_bits |= b.m_bits;
        return a;
    }
    friend constexpr bool operator==(error_set, error_set) noexcept = default;

private:
    static constexpr std::uint32_t bit(errc code) noexcept { return std::uint32_t{1} << static_cast<unsigned>(code); }
    static_assert(static_cast<unsigned>(last_errc) < 32, "the last code has a bit");

    std::uint32_t m_bits = 0;
};

}  // namespace covey
