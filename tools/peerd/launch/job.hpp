// `peerd run`: a job of several processes on this machine, and on others through other_hosts.
#pragma once

#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/pause.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/launch/process_plan.hpp>
#include <peerd/launch/ranks.hpp>

#include <string>
#include <vector>

namespace peerd {

/// The processes of a job that run on other machines: its further workers, or all of its ranks. One thread uses it.
class other_hosts {
public:
    struct start_request {
        rank_start ranks;                   ///< its `job` is the id of any job
        std::string cluster, main_address;  ///< of the job's own mesh
        const job_pause& pause;
        std::shared_ptr<job_monitor> monitor;
    };
    struct placed {
        std::vector<std::string> machines;  ///< of each process that will report its end; they have the numbers after those that run here
        std::string line;                   ///< says what runs where
    };

    virtual ~other_hosts() = default;

    /// Gives up what is left of an earlier start. Throws start_failure and std::runtime_error.
    virtual placed start(const start_request& how) = 0;
    /// No more peers are started on machines that join.
    virtual void stop_spreading() {}
    /// Passes a signal on to each rank.
    virtual void signal(int /*number*/) {}
    virtual void set_suspended(bool suspended) = 0;
    /// Asks all to end; `now`: kills them.
    virtual void end(bool now) = 0;

    /// Returns a descriptor that is readable until `next` has returned nothing, or -1.
    virtual int news() const = 0;
    virtual std::optional<happening> next() = 0;
};

struct job_options {
    unsigned peers = 1;                 ///< processes on this machine, the main one included
    unsigned threads = 0;               ///< a process; 0: what the environment says, else the CPUs shared out evenly
    std::string key_file;               ///< empty: what the environment says
    unsigned ready_limit_s = 30;        ///< the main process must listen by then
    std::vector<std::string> argv;      ///< the program and its arguments
    unsigned max_restarts = 32;         ///< of one worker in a row
    bool restarts_only_losses = false;  ///< ranks do not restart after a failure of their own
    bool isolate = false;               ///< see covey::peer_config::isolate
    std::string ranks;                  ///< "N" or "MIN:MAX"; empty: the processes are peers of a mesh
    bool is_ready_limit_given = false;
    unsigned stop_grace_s = grace.count();  ///< between SIGTERM and SIGKILL
    bool attaches = false;                  ///< the main process runs already, and has the socket that is the standard input
    bool has_helpers = false;               ///< the processes that the program leaves running may be stopped
    program base;                           ///< as in process_plan, without the command line

    other_hosts* others = nullptr;  ///< null: all processes run here, and the rest is empty
    unsigned other_peers = 0;       ///< at the start
    std::string bind;               ///< of the peers here
    std::string launched_at;        ///< the address of the member that was asked
    std::string cluster;            ///< not empty: the daemons have named the job's mesh, and they list it
};

/// Starts the processes, passes their output on, and returns the exit code of the main one, or of the first rank to fail in the last
/// start; 128 + the signal when that process or the launcher was ended by one. Leaves no process behind.
/// Call it from the main thread. All others must block `signals_of_a_job`.
int run_job(const job_options& options);

/// In a job_order's environment: the seconds of --stop-grace, unless they are the default.
inline constexpr const char* stop_grace_variable = "COVEY_STOP_GRACE";
inline void add_stop_grace(std::vector<std::string>& environment, const job_options& options) {
    if (options.stop_grace_s != grace.count()) environment.push_back(stop_grace_variable + ("=" + std::to_string(options.stop_grace_s)));
}

}  // namespace peerd
