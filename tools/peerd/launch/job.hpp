// `peerd run`: a job of several processes on this machine, and on others through other_hosts.
#pragma once

#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/pause.hpp>
#include <peerd/launch/process_group.hpp>

#include <string>
#include <vector>

namespace peerd {

/// The peers of a job that run on other machines.
class other_hosts {
public:
    virtual ~other_hosts() = default;

    /// At the start. They have the numbers after those that run here.
    virtual unsigned peers() const = 0;
    virtual std::string machine_of(unsigned number) const = 0;
    /// Returns the address of the member that was asked.
    virtual const std::string& address() const = 0;
    /// Adds what a peer that runs here has to know.
    virtual void add_to(program& peer) const = 0;
    /// `cluster`, `main_address`: of the job's own mesh. `next_number`: of the first peer that is added later.
    /// Returns a line that says what runs where.
    virtual std::string start(const std::string& cluster, const std::string& main_address, const job_pause& pause,
                              std::shared_ptr<job_monitor> monitor, unsigned next_number) = 0;
    /// No more peers are started on machines that join.
    virtual void stop_spreading() = 0;
    virtual void set_suspended(bool suspended) = 0;
    /// Asks all to end; `now`: kills them.
    virtual void end(bool now) = 0;

    /// Returns a descriptor that is readable until `next` has returned nothing.
    virtual int news() const = 0;
    virtual std::optional<happening> next() = 0;
};

struct job_options {
    unsigned peers = 1;             ///< processes on this machine, the main one included
    unsigned threads = 0;           ///< a process; 0: what the environment says, else the CPUs shared out evenly
    std::string key_file;           ///< empty: what the environment says
    unsigned ready_limit_s = 30;    ///< the main process must listen by then
    std::vector<std::string> argv;  ///< the program and its arguments
    std::string directory;          ///< in which the processes start; empty: the launcher's
    std::string file;               ///< as in `program`
    other_hosts* others = nullptr;  ///< more peers, on other machines; null: none
    unsigned max_restarts = 32;     ///< of one worker in a row
    bool isolate = false;           ///< see covey::peer_config::isolate
    std::string ranks;              ///< "N" or "MIN:MAX"; empty: the processes are peers of a mesh
    bool is_ready_limit_given = false;
    unsigned stop_grace_s = grace.count();  ///< between SIGTERM and SIGKILL
    /// Makes the last changes to each process, such as running it in an image; may be empty.
    std::function<void(program&)> adjust;
};

/// Starts the processes, passes their output on, and returns the exit code of the main one; 128 + the signal when the main
/// process or the launcher was ended by one. Leaves no process behind. Throws as `spawn` does.
/// Call it from the main thread of a process without others.
int run_job(job_options options);

/// In a job_order's environment: the seconds of --stop-grace, unless they are the default.
inline constexpr const char* stop_grace_variable = "COVEY_STOP_GRACE";
inline void add_stop_grace(std::vector<std::string>& environment, const job_options& options) {
    if (options.stop_grace_s != grace.count()) environment.push_back(stop_grace_variable + ("=" + std::to_string(options.stop_grace_s)));
}

/// What people know a peer by: the program's name and the number.
std::string peer_name(const std::string& program, unsigned number);
/// Adds what number `index` of `count` processes of one machine has of its threads, memory and GPUs. `threads`: of each; 0: what the environment says, else the
/// CPUs shared out evenly. `idle`: further processes, which share only the memory.
void share_machine(std::vector<std::string>& environment, unsigned threads, unsigned index, unsigned count, unsigned idle = 0);
/// The same without the GPUs.
void share_cpus_and_memory(std::vector<std::string>& environment, unsigned threads, unsigned count, unsigned idle = 0);
/// Returns the variable that tells worker `index` of `count` that they have the whole machine, with its GPUs. Python's workers then pool
/// their shares. A count of 0 removes it.
std::string host_share_variable(unsigned index, unsigned count);

}  // namespace peerd
