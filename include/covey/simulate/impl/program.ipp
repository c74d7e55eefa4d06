// --covey-simulate
#include <covey/impl/simulate_flag.hpp>
#include <covey/simulate/check.hpp>
#include <covey/simulate/impl/report.hpp>

#include <cstdio>
#include <string>

namespace covey::sim::detail {
namespace {

constexpr const char* settings_help =
    "--covey-simulate[=SETTING,...] runs this program on simulated hosts, under faults that are drawn from seeds.\n"
    "  seeds=N                   runs with faults (200), from first_seed=N (1) on\n"
    "  peers=N                   including the main peer (4), with peers_per_host=N (1)\n"
    "  kills=N, lost_hosts=N, pauses=N, partitions=N, delays=N, joins=N, leaves=N, restarts=N\n"
    "                            at most so many in a run. If none is named: one of each, but no restart\n"
    "  max_faults=N              in a run (3)\n"
    "  max_fault_length=TIME     of a pause, partition or delay (60s)\n"
    "  aim=ROLE                  hit only an owner, a replica or a voter (any)\n"
    "  max_call_time=TIME        that a function takes, beside its waits (2ms)\n"
    "  keeps_going=1             run all seeds, and report one failure for each cause\n"
    "  has_launcher=0            a worker exits when it has lost the main peer\n"
    "  time_limit=TIME           simulated time after the last fault, after which the job hangs (10min)\n"
    "  max_blocking=TIME         real time that one function may compute or block (60s)\n"
    "  max_events=N              of one run, after which the job hangs (20000000)\n"
    "  max_restarts=N            restarts of a job that fails, as with `peerd submit` (0)\n"
    "  checks_leaks=0            allow calls and handles to outlive the job\n"
    "  checks_reproducibility=0  do not run seeds twice\n"
    "  seed=N[,faults=LIST]      replay one run on one thread, as a report prints it\n"
    "  trace=FILE                write the failing or replayed run for Perfetto\n"
    "Exit code 0: passed. 1: failed. 2: the program cannot be simulated, or a setting is invalid.\n";

/// Returns the command line, with settings_mark at the end of the flag.
std::string command_of(const covey::detail::simulated_program& program) {
    const std::string flag = concat({covey::detail::simulate_flag, "=", settings_to_repeat(program.settings)});
    std::string command;
    for (std::size_t i = 0; i < program.command.size(); ++i) {
        command += (i == 0 ? "" : " ") + shell_word(program.command[i]);
        if (i + 1 == program.flag_position) command += " " + shell_word(flag) + settings_mark;
    }
    return command;
}

}  // namespace
}  // namespace covey::sim::detail

int covey_simulate_program(const covey::detail::simulated_program* program) {
    namespace sim = covey::sim;
    if (program->settings == "help") return std::fputs(sim::detail::settings_help, stdout) < 0 ? 2 : 0;
    sim::check_options options{.forks = true, .peer = program->config};
    options.apply(program->settings);
    const sim::check_result result = sim::detail::check_job(program->main, options, sim::detail::command_of(*program));
    return result ? 0 : result.outcome == sim::verdict::refused ? 2 : 1;
}
