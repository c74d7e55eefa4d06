// For libraries that run a user's class inside an actor of their own, and pass `on_start` and `on_stop` on to it.
#pragma once

#include <covey/actor/detail/hooks.hpp>

#include <type_traits>

namespace covey {

/// Fails to compile if T has an `on_start` or `on_stop` that would never run. Use it in a static_assert.
template <class T>
    requires std::is_class_v<T>
constexpr bool check_wrapped_hooks() noexcept {
    return detail::check_hooks<T, false>();
}

}  // namespace covey
