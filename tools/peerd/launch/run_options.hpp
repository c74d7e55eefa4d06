// The command line of a job on one host. `peerd run` and `peerd-run` both declare their options from this table.
#pragma once

#include <peerd/launch/job.hpp>
#include <peerd/launch/supervisor.hpp>

#include <array>
#include <functional>
#include <string_view>

namespace peerd {

/// It sets one of `number`, `flag` and `text`.
struct run_option {
    std::string_view names;       ///< "-n,--peers"
    std::string_view value_name;  ///< "S": a duration, in seconds
    const char* help;
    unsigned job_options::* number = nullptr;
    int min = 1, max = 1024;
    const char* variable = nullptr;  ///< read if the option is absent
    bool job_options::* flag = nullptr;
    std::string job_options::* text = nullptr;
};

inline constexpr const char* helpers_help = "Processes that still run when the program succeeds may be stopped, without failing the job";

inline constexpr std::array<run_option, 10> run_options{{
    {"-n,--peers", "N", "Number of processes (default with --address: one per machine)", &job_options::peers},
    {.names = "--ranks",
     .value_name = "N|MIN:MAX",
     .help = "Start so many copies of any program as torchrun does; they fail and restart together",
     .text = &job_options::ranks},
    {"--threads", "N", "Threads per process (default: COVEY_THREADS, else the CPUs divided evenly)", &job_options::threads},
    {"--ready-limit", "S", "Seconds to wait for the main process to listen", &job_options::ready_limit_s, 1, 3600},
    {.names = "--isolate",
     .value_name = "",
     .help = "Run no calls in the main process, and end a worker whose function ignores its deadline",
     .variable = "COVEY_ISOLATE",
     .flag = &job_options::isolate},
    {"--max-restarts", "N",
     "Restarts in a row of a worker that keeps crashing within 10 s, or of all ranks (default: only after a lost host)",
     &job_options::max_restarts, 0, 1000000, max_restarts_variable},
    {"--stop-grace", "S", "Time between SIGTERM and SIGKILL", &job_options::stop_grace_s, 0, 86400},
    {.names = "--helpers", .value_name = "", .help = helpers_help, .flag = &job_options::has_helpers},
    {.names = "--attach",
     .value_name = "",
     .help = "For libraries: start only workers, for the main process at the socket that is the standard input",
     .flag = &job_options::attaches},
    {.names = "--key-file",
     .value_name = "FILE",
     .help = "The cluster key (default: COVEY_KEY_FILE, else none)",
     .text = &job_options::key_file},
}};

/// The other options of `peerd run`.
inline constexpr std::string_view options_for_other_hosts =
    "--address,--env,--files,--working-dir,--exclude,--library,--no-libraries,--image,--use-entrypoint,--conda,--pip,--rebuild,"
    "--env-file,--extra,--group,--no-group,--certificate,--private-key,--authority,--cluster,--ranks-per-host,"
    "--id,--cpus,--gpus,--memory-mib,--resource,--where,--priority,--time-limit,--secret,--volume,--commit-every,--output,"
    "--host-dir";

inline constexpr const char* run_help =
    "The main process (number 0) has the terminal; output of the others is prefixed with their number: \"[2] ...\".\n"
    "The exit code is that of the main process, or 128 + the signal that ended it. Ctrl-C ends all; a second one kills them.";

/// Takes the words after the options as the program, and checks the options together. Returns false after it has printed what is wrong.
/// `is_given` takes an option's long name, and counts its variable too.
bool complete_job(job_options& job, std::vector<std::string> words, const std::function<bool(const char*)>& is_given, const char* command);

}  // namespace peerd
