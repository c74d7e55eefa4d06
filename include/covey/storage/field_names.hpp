// The names of fields and enumerators. Values are stored by position, and a schema covers only types, so it misses two names that swap.
#pragma once

#include <covey/storage/detail/serialize_probe.hpp>

#include <concepts>
#include <string>
#include <string_view>

namespace covey::storage {

/// Returns a text to store with values of these types. It has the position of each field, the value of each enumerator, and what each
/// `serialize` function passes to its archive. It is empty if they have none of these, and stays valid.
template <std::destructible... Ts>
std::string_view field_names() {
    return detail::names_of<detail::probe_opaque, Ts...>();
}

/// The same without the classes that have a `serialize` function.
template <std::destructible... Ts>
std::string_view declared_names() {
    return detail::names_of<detail::skip_opaque, Ts...>();
}

/// The result of `merge_field_names`.
struct merged_names {
    std::string text;      ///< the names of both texts
    std::string conflict;  ///< empty, or such words as "point::x at 0, not 1"
};

/// Compares a stored text with that of this program. A name that only one of them has is no conflict. Throws `corrupt`.
merged_names merge_field_names(std::string_view stored, std::string_view current);

}  // namespace covey::storage
