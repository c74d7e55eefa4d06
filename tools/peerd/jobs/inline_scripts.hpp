// Finds the scripts in a command line, such as that of `sh -c`, into which an array would put its lines as code.
#pragma once

#include <string>
#include <vector>

namespace peerd {

/// Returns the interpreter whose script contains {line}, or an empty text. A script that is only {line} runs the lines on purpose.
std::string interpreter_of_lines(const std::vector<std::string>& argv);

}  // namespace peerd
