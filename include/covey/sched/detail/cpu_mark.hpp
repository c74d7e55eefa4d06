// How a thread tells another process which CPU it runs on, so that neither spins while it keeps the other from running.
#pragma once

#include <sched.h>

#include <cstdint>

namespace covey::detail {

/// Returns the calling thread's CPU plus one, or 0 if that is unknown. New shared memory therefore names no CPU.
inline std::uint32_t cpu_mark() noexcept { return static_cast<std::uint32_t>(::sched_getcpu() + 1); }

}  // namespace covey::detail
