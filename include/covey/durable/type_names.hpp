// The names that a type's schema leaves out.
#pragma once

#include <covey/durable/detail/names.hpp>

#include <concepts>

namespace covey::durable {

/// Returns a text with the position of each field and the value of each enumerator in these types, as journals record them. It is empty
/// if they have none, and stays valid.
template <std::destructible... Ts>
std::string_view type_names() {
    return detail::names_of<Ts...>();
}

}  // namespace covey::durable
