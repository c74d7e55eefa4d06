// What other threads may know of a job's processes on this machine.
#pragma once

#include <string>
#include <vector>

#include <sys/types.h>

namespace peerd {

struct job_roots {
    std::vector<pid_t> leaders{};        ///< of its process_groups
    std::vector<std::string> cgroups{};  ///< their folders; empty where the daemon has none
    bool is_changing = true;             ///< a process is being started, which these may lack
    bool is_suspended = false;           ///< by its launcher
    bool is_ending = false;
};

}  // namespace peerd
