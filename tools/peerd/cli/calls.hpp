// `peerd calls`, `peerd why` and `peerd trace`: what became of a member's calls, what those of all wait for, and a picture of them.
#pragma once

#include <peerd/daemon/mesh.hpp>

#include <covey/call/statistics.hpp>

#include <cstdint>
#include <vector>

namespace peerd {

void add_calls(command_line& line);
void add_why(command_line& line);
void add_trace(command_line& line);

/// As the source has it: "timed_out".
const char* name_of(covey::errc code);

/// How often calls ended otherwise than with a value, and how: an errc's name, "exception" or "stopped".
struct error_count {
    const char* what;
    std::uint64_t n;
};
std::vector<error_count> errors_of(const covey::call_counts& counts);

/// Prints the call statistics of the peer at `address`, a line for each function and direction. Exit code 0. Throws covey::error
/// when there was no answer.
int run_calls(const mesh_options& options);

}  // namespace peerd
