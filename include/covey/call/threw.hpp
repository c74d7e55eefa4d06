// Which exceptions of a function its call is made again after.
#pragma once

#include <covey/core/error.hpp>

#include <typeinfo>

namespace covey {

namespace detail {
/// Whether the function has thrown an object of exactly this class.
bool was_thrown(const remote_error& e, const std::type_info& type);
}  // namespace detail

/// `remote({.retries = 3, .retry_if = threw<busy, std::runtime_error>}, f)`: after an exception of one of these classes. Not of one that is derived from them, for the
/// caller gets the name of the class alone.
template <class... Exceptions>
bool threw(const remote_error& e) {
    static_assert(sizeof...(Exceptions) != 0, "covey: threw<...> needs at least one exception type");
    return (detail::was_thrown(e, typeid(Exceptions)) || ...);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/threw.ipp>
#endif
