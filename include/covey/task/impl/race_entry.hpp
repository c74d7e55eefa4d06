// What when_any keeps for each alternative.
#pragma once

#include <covey/task/detail/race.hpp>

#include <cstddef>
#include <exception>

namespace covey::detail {

/// Every `contender` is one of these.
struct race_entry : contender {
    std::exception_ptr failure;
    std::size_t alternatives = 0;  ///< of its race, for deadlock detection
    bool was_stopped = false;
};

}  // namespace covey::detail
