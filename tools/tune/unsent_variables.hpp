// The caller's environment stays on its machine, which a command may not expect.
#pragma once

#include <tune/arguments.hpp>

namespace covey_tune {

/// Warns of the variables that are set here and not by `--env`, if the command, a text file among its words or a `--uses-variable` names
/// them. Prints no values. Blocks.
void warn_of_unsent_variables(const arguments& given);

}  // namespace covey_tune
