// `peerd deploy` and `peerd app`.
#pragma once

namespace peerd {

struct command_line;

void add_apps(command_line& line);

}  // namespace peerd
