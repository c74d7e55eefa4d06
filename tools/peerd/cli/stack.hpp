// `peerd stack`: what every worker is running, and for how long.
#pragma once

namespace peerd {

struct command_line;

void add_stack(command_line& line);

}  // namespace peerd
