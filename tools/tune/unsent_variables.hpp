// The caller's environment stays on its machine, which a command may not expect.
#pragma once

#include <tune/arguments.hpp>

namespace covey_tune {

/// Warns of the variables that are set here and not by `--env`, if the command or a text file among its words names them.
/// Prints no values. Blocks.
void warn_of_unsent_variables(const arguments& given);

}  // namespace covey_tune
