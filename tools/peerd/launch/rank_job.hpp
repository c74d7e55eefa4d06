// `peerd run --ranks`: starts all ranks, and all of them again when one fails or its host is lost.
#pragma once

#include <peerd/launch/job.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/launch/ranks.hpp>

namespace peerd {

/// Where the ranks run. One thread uses it.
class rank_hosts {
public:
    virtual ~rank_hosts() = default;

    /// Gives up what is left of the previous start, and starts all ranks. Returns the machine of each, which is empty for this one.
    /// Throws start_failure and std::runtime_error.
    virtual std::vector<std::string> start(const rank_start& how) = 0;
    /// Asks all to end; `now`: kills them.
    virtual void end(bool now) = 0;
    /// Passes a signal on to the program of each.
    virtual void signal(int number) = 0;
    virtual void set_suspended(bool suspended) = 0;
    /// As process_group::watch. `has_room`: for more output.
    virtual process_group::clock::time_point watch(std::vector<pollfd>& fds, bool has_room) = 0;
    /// Returns a bounded part of what has happened. The last event of each rank is `ended`, unless one has `failed` to start.
    virtual std::vector<happening> take_events(bool has_room) = 0;
};

/// Returns the exit code of the first failure of the last start, or 0; otherwise as run_job. Null `hosts`: all run on this machine.
int run_ranks(const job_options& options, rank_hosts* hosts = nullptr);

}  // namespace peerd
