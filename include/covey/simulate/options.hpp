// The options of sim::check.
#pragma once

#include <covey/core/time.hpp>
#include <covey/peer_config.hpp>
#include <covey/sim/network.hpp>

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

namespace covey::sim {

/// The maximum number of each kind of fault in one run. Only `restarts` ends the main peer.
struct fault_limits {
    unsigned kills = 0;       ///< a serving peer is killed, and its connections are reset
    unsigned lost_hosts = 0;  ///< a host and all its peers fall silent, as in a power cut
    unsigned pauses = 0;      ///< a serving peer stops for a while, as after SIGSTOP
    unsigned partitions = 0;  ///< the hosts are split into two sides for a while
    unsigned delays = 0;      ///< every packet takes up to 500 ms for a while
    unsigned joins = 0;       ///< a serving peer starts on a new host
    unsigned leaves = 0;      ///< a serving peer leaves gracefully, as after SIGTERM
    unsigned restarts = 0;    ///< the main peer is killed, and the job starts again as under `peerd submit`
};

/// What a peer does for the job, so that faults can be aimed at it.
enum class peer_role : std::uint8_t {
    any,      ///< some faults are aimed at each role, and the others at any peer
    owner,    ///< it runs an actor, or has or refers to an object
    replica,  ///< it keeps the name of another peer's actor, and its state if that has replicas
    voter,    ///< it is among the `voters` of an actor
};

/// What sim::check runs. It has members with destructors, so name it before using it in a coroutine.
struct check_options {
    std::uint64_t seeds = 200;                             ///< the number of runs with faults
    std::uint64_t first_seed = 1;                          ///< the first of these consecutive seeds
    unsigned peers = 4;                                    ///< peers at the start, including the main peer; at most 64
    unsigned peers_per_host = 1;                           ///< peers on each host; the main peer shares the first
    fault_limits faults{1, 1, 1, 1, 1, 1, 1, 0};           ///< the maximum of each kind; by default one, but no restart
    unsigned max_faults = 0;                               ///< faults in one run; 0: three, or the largest of `faults` if more
    duration max_fault_length = std::chrono::seconds(60);  ///< the longest pause, partition or delay
    duration time_limit = std::chrono::minutes(10);        ///< a job hangs if it runs this long after the end of the last fault
    duration max_blocking = std::chrono::seconds(60);      ///< a job hangs if it holds the thread for this much real time
    std::uint64_t max_events = 20'000'000;                 ///< a job hangs if one run takes more, as a loop without a pause does
    unsigned max_restarts = 0;                             ///< restarts of a job that has failed, as with `peerd submit`
    bool checks_leaks = true;                              ///< fail if a call or a handle outlives the job
    bool checks_reproducibility = true;                    ///< run some seeds twice, and fail if the runs differ
    /// Gives each run a child process. Globals then start afresh, output is captured, and a crash is reported like any failure.
    /// But the caller sees no effect of the job, not even a failed assertion of its test framework.
    bool forks = false;
    void (*before_run)() = nullptr;  ///< resets globals; it is not called again when a job restarts
    peer_config peer{};              ///< for every peer: its arguments, labels, resources, limits and `on_start`
    sim::faults network{};           ///< the healthy network: its latency, loss and bandwidth
    std::string replay{};            ///< runs only this, as a report prints it: "seed=7,faults=kill:2@57"
    std::string trace_file{};        ///< gets a trace for Perfetto of the failing run, or else of a run without faults
    /// The longest time that a call's function takes, beside its waits. The seed draws each between a tenth of this and all of it.
    duration max_call_time = std::chrono::milliseconds(2);
    peer_role aim = peer_role::any;  ///< faults that hit peers hit only those with this role: `owner`, `replica` or `voter`
    bool keeps_going = false;        ///< run all seeds, and report one failure for each cause
    bool has_launcher = true;        ///< as under `peerd run`; without one, a worker exits 5 s after it has declared the main peer dead

    /// Applies settings as `--covey-simulate` and COVEY_SIMULATE take them: "seeds=500,kills=2". If they name a kind of fault, the kinds
    /// that they do not name are turned off. Throws errc::bad_argument.
    void apply(std::string_view settings);
};

}  // namespace covey::sim
