// The caller's environment stays on its machine, which a command may not expect.
#pragma once

#include <tune/arguments.hpp>

namespace covey_tune {

/// Throws usage_error if the command or a text file among its words reads variables that are set here and not by `--env`. Names no
/// values. Blocks.
void refuse_unsent_variables(const arguments& given);

}  // namespace covey_tune
