// A method as an actor with a name runs it.
#pragma once

#include <covey/call/context.hpp>
#include <covey/core/bytes.hpp>
#include <covey/core/function.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/task.hpp>

#include <cstdint>

namespace covey::detail {

enum class method_kind : std::uint8_t {
    changes,      ///< the actor perhaps: what it gives is kept for who calls again
    is_const,     ///< as `reads`, unless it turns out to have changed a replicated state
    reads,        ///< so it can run again
    reads_beside  ///< the same beside others; see covey::methods
};

/// Runs it on the instance, and writes what it gives to `result`, unless that is null.
using named_method = unique_function<task<void>(void* instance, context& about, encoded_value* result)>;

}  // namespace covey::detail
