// moved(x), which gives a call an argument to take over.
#pragma once

#include <type_traits>
#include <utility>

namespace covey {

/// The same as std::move, but not for a constant.
template <class T>
    requires(!std::is_const_v<T>)
constexpr T&& moved(T& value) noexcept {
    return std::move(value);
}

}  // namespace covey
