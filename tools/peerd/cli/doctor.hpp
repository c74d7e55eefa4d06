// `peerd doctor`: what on this machine is in the way of a mesh, and what to do about it.
#pragma once

namespace peerd {

struct command_line;

void add_doctor(command_line& line);

}  // namespace peerd
