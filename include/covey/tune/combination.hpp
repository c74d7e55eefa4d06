// How several values of one step become one.
#pragma once

#include <cstdint>

namespace covey::tune {

/// What `program::combine` makes of the values that a command gives for one step.
enum class combination : std::uint8_t {
    none,   ///< One value is expected. Different ones stop the study.
    mean,   ///< Their mean.
    min,    ///< The lowest.
    max,    ///< The highest.
    first,  ///< The one that came first.
    last,   ///< The one that came last.
};

}  // namespace covey::tune
