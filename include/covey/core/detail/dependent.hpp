// Defers the instantiation of a type to that of the template which uses it.
#pragma once

#include <type_traits>

namespace covey::detail {

/// T. Without `On`, each program that includes a template would compile the members of T that it calls.
template <class T, class On>
using dependent = std::conditional_t<true, T, On>;

}  // namespace covey::detail
