// `peerd run`: a job of several processes on this machine, and on others where machines.hpp has some.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

class machines;

struct job_options {
    unsigned peers = 1;             ///< processes on this machine, the main one included
    unsigned threads = 0;           ///< a process; 0: what the environment says, else the CPUs shared out evenly
    std::string key_file;           ///< empty: what the environment says
    unsigned ready_limit_s = 30;    ///< the main process must listen by then
    std::vector<std::string> argv;  ///< the program and its arguments
    std::string directory;          ///< in which the processes start; empty: the launcher's
    machines* others = nullptr;     ///< more peers, on other machines; null: none
    unsigned max_restarts = 32;     ///< of one worker in a row
    bool isolate = false;           ///< see covey::peer_config::isolate
};

/// Starts the processes, passes their output on, and returns the exit code of the main one; 128 + the signal when the main
/// process or the launcher was ended by one, 126 or 127 when the program cannot be started. Leaves no process behind.
/// Call it from the main thread of a process without others.
int run_job(const job_options& options);

/// What people know a peer by: the program's name and the number.
std::string peer_name(const std::string& program, unsigned number);
/// Adds what number `index` of `count` processes of one machine has of its threads, memory and GPUs. `threads`: of each; 0: what the environment says, else the
/// CPUs shared out evenly. `idle`: further processes, which share only the memory.
void share_machine(std::vector<std::string>& environment, unsigned threads, unsigned index, unsigned count, unsigned idle = 0);

}  // namespace peerd
