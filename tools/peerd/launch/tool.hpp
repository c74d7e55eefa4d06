// Runs helper programs such as tar.
#pragma once

#include <peerd/launch/process.hpp>

#include <atomic>
#include <string>
#include <vector>

namespace peerd {

/// Output beyond this size is dropped.
inline constexpr std::size_t tool_output_bytes_max = std::size_t{1} << 20;

/// Returns the output. Blocks for up to an hour. Throws std::runtime_error that begins with `failure` and quotes the error output.
std::string run_tool(std::vector<std::string> argv, const std::string& failure);
/// The same with an environment and a time limit. It also fails within a second once `*is_cancelled` is set.
std::string run_tool(program what, const std::string& failure, std::chrono::seconds limit, const std::atomic<bool>* is_cancelled);

}  // namespace peerd
