// The names of an aggregate's members, taken from how the compiler prints their addresses as template arguments.
#pragma once

#include <covey/wire/aggregate.hpp>

#include <array>
#include <string_view>
#include <tuple>

namespace covey::wire::detail {

/// Gives the members of a T constant addresses without constructing it.
template <class T>
union unconstructed {
    constexpr unconstructed() noexcept : nothing() {}
    ~unconstructed() {}
    char nothing;
    T value;
};
template <class T>
inline unconstructed<T> specimen;

// Clang before 18 accepts the address of a member as a template argument only inside a class.
template <class Member>
struct member_address {
    Member* address;
};

struct list_addresses {
    template <class... Ms>
    constexpr auto operator()(Ms&... members) const {
        return std::tuple<member_address<Ms>...>(member_address<Ms>{__builtin_addressof(members)}...);
    }
};

// T keeps the instantiations of different structs apart.
template <class T, auto Address>
consteval const char* signature_with() {
    return __PRETTY_FUNCTION__;
}

consteval std::string_view last_identifier(std::string_view text) {
    text = text.substr(0, text.find_last_not_of(")}]") + 1);
    return text.substr(text.find_last_of(".:") + 1);
}

template <class T, std::size_t I>
inline constexpr std::string_view member_name =
    last_identifier(signature_with<T, std::get<I>(with_members(specimen<T>.value, list_addresses{}))>());

struct name_check {
    int expected;
};
static_assert(member_name<name_check, 0> == "expected", "covey: field names need GCC or Clang");

}  // namespace covey::wire::detail
