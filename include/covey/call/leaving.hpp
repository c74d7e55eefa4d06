// is_leaving: tells long-running work that its peer is about to go.
#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>

namespace covey {

/// Returns true once the coroutine's peer has begun to drain, as before a preemption: `is_leaving(co_await get_context())`. Throws
/// errc::no_peer.
inline bool is_leaving(const task_context& here) { return service_host::of(here).calls().records().leaves.load(std::memory_order_relaxed); }

}  // namespace covey
