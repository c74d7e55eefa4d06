// How a peer reaches its objects at its end, without making each program link their code.
#pragma once

#include <covey/call/service.hpp>

#include <atomic>

namespace covey::detail {

/// Hands over the objects that others need. Null in a program without objects.
inline constinit std::atomic<task<void> (*)(call_service&)> drain_objects{nullptr};

}  // namespace covey::detail
