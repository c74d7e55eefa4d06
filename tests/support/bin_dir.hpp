// Finds the programs that tests start.
#pragma once

#include <string>

namespace covey_test {

/// Returns the path of the program `name` in the directory of the running test program.
std::string in_bin_dir(const std::string& name);

}  // namespace covey_test
