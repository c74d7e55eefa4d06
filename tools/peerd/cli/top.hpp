// `peerd top`: a mesh and its jobs, live in a terminal or once as text.
#pragma once

namespace peerd {

struct command_line;

void add_top(command_line& line);

}  // namespace peerd
