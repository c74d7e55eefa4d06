// The names that a type's schema leaves out.
#pragma once

#include <covey/storage/field_names.hpp>

#include <concepts>

namespace covey::durable {

/// Returns a text with the position of each field and the value of each enumerator in these types. It is empty
/// if they have none, and stays valid.
template <std::destructible... Ts>
std::string_view type_names() {
    return storage::declared_names<Ts...>();
}

}  // namespace covey::durable
