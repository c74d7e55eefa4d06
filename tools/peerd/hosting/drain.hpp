// Draining a daemon: on SIGTERM or `peerd drain`, its workers get time to move their work before it leaves.
#pragma once

#include <covey/call/context.hpp>
#include <covey/task/stream.hpp>

#include <chrono>
#include <cstddef>

namespace peerd {

inline constexpr unsigned default_drain_timeout_s = 25;  // most preemptions leave 30 s
inline constexpr unsigned max_drain_timeout_s = 24 * 3600;

// ---- the state of this daemon; thread-safe

void set_drain_timeout(unsigned seconds);
/// Call it before the daemon ends its jobs. Without it, workers have only the usual grace period.
void begin_drain();
/// Call it when no process of a job is left. Waits briefly until `peerd drain` has its answer.
void end_drain();
/// Returns how long a worker that is asked to end now may take before it is killed.
std::chrono::milliseconds worker_grace(std::chrono::milliseconds usual);
/// Returns true while main peers may go on: until the timeout of `peerd drain` if it has one, or a further signal. They get no time after a
/// signal alone, which announces a preemption.
bool may_finish_jobs();
bool is_drain_requested();
/// Returns true for some seconds after `intend_drain`.
bool is_drain_intended();
/// Returns the time limit that workers are told for a drain, which leaves them time to exit.
std::chrono::milliseconds worker_drain_limit();
/// These processes are killed because their time is up.
void count_killed(std::size_t processes);

/// A remote function that needs the deploy role. A command calls it before it counts the daemons that stay, so that of two at once, at
/// least one sees the other.
void intend_drain(covey::context& ctx, bool intends);
/// The same kind of function. `timeout_s`: 0 to wait for the jobs. Yields how many processes had to be killed, and
/// keeps the daemon in the mesh until the caller has read that.
covey::stream<std::uint64_t> drain_daemon(covey::context& ctx, std::uint32_t timeout_s);

}  // namespace peerd
