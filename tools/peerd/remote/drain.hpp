// Draining a daemon: on SIGTERM or `peerd drain`, its workers get time to move their work before it leaves.
#pragma once

#include <peerd/cli/cli_fwd.hpp>

#include <chrono>
#include <cstddef>

namespace peerd {

struct command_line;

// ---- the state of this daemon; thread-safe

/// Call it before the daemon ends its jobs. Without it, workers have only the usual grace period.
void begin_drain();
/// Call it when no process of a job is left. Waits briefly until `peerd drain` has its answer.
void end_drain();
/// Returns how long a worker that is asked to end now may take before it is killed.
std::chrono::milliseconds worker_grace();
/// Returns the time limit that workers are told for a drain, which leaves them time to exit.
std::chrono::milliseconds worker_drain_limit();
/// These processes are killed because their time is up.
void count_killed(std::size_t processes);

/// Adds --drain-timeout to `peerd up`.
void add_drain_timeout_option(CLI::App& up);
void add_drain(command_line& line);

}  // namespace peerd
