// Runs helper programs such as tar.
#pragma once

#include <peerd/process.hpp>

#include <string>
#include <vector>

namespace peerd {

/// Returns the output. Blocks for up to an hour. Throws std::runtime_error that begins with `failure` and quotes the error output.
std::string run_tool(std::vector<std::string> argv, const std::string& failure);

}  // namespace peerd
