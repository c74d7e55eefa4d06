// `peerd fabric`: which RDMA providers this machine has, which one covey takes, and why not the others.
#pragma once

namespace peerd {

struct command_line;

void add_fabric(command_line& line);

int run_fabric(bool json);

}  // namespace peerd
