// A workaround for coroutine parameters that may be function pointers.
#pragma once

#include <concepts>

namespace covey::detail {

/// Holds a callable in a coroutine frame. GCC 13 to 16 crash when a frame has a bare function pointer
/// whose signature names a class that is local to a function of an included file.
template <std::copy_constructible F>
struct boxed {
    boxed(const F& callable) noexcept : value(callable) {}
    F value;
};

}  // namespace covey::detail
