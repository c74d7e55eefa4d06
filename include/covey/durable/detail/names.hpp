// Compares the names of fields and enumerators with those that a journal has recorded.
#pragma once

#include <covey/storage/field_names.hpp>

#include <string>
#include <string_view>
#include <type_traits>

namespace covey::durable::detail {

/// A void result has no names.
template <class... Ts>
std::string_view names_of() {
    return storage::field_names<std::conditional_t<std::is_void_v<Ts>, int, Ts>...>();  // neither has names
}

/// Returns the text to store in place of `recorded`. Throws `suspended` if a name has moved; `what` completes "... was recorded".
std::string reconcile_names(std::string_view recorded, std::string_view current, const std::string& what);

}  // namespace covey::durable::detail
