// `peerd run`, `ps`, `stop` and `logs`: jobs, on this machine and on those of a mesh.
#pragma once

namespace CLI {
class App;
}

namespace peerd {

struct command_line;
struct deploy_options;

void add_run(command_line& line);
/// ps, stop and logs.
void add_jobs(command_line& line);
/// Of `up`: `--deploy` and what belongs to it.
void add_deploy_options(CLI::App& up, deploy_options& options);

}  // namespace peerd
