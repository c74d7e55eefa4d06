// run(): the main function of a program that is a peer.
#pragma once

#include <covey/core/function.hpp>
#include <covey/peer.hpp>

#include <type_traits>

namespace covey {

namespace detail {

int run_program(int argc, char** argv, unique_function<task<int>(peer&)> main_task, peer_config defaults);

}  // namespace detail

/// `int main(int argc, char** argv) { return covey::run(argc, argv, run); }` with `task<int> run(covey::peer& self)` (or
/// task<void>): makes this process a peer, runs the coroutine on it if this is the main peer of its job, and leaves. A serving
/// peer instead serves until the main one has left (exit code 0) or is lost (1).
///
/// Takes the flags --covey-bind, --covey-join, --covey-key-file, --covey-certificate-file, --covey-private-key-file, --covey-authority-file, --covey-cluster, --covey-name, --covey-threads, --covey-serve,
/// --covey-help and the variables of peer_config::from_environment, of which flags win; the rest is left in `self.args()`.
/// `defaults` holds the settings that neither a flag nor a variable sets.
///
/// The main coroutine starts when a seed has answered, if any are named; none within 10 s, or one that refuses this peer
/// (wrong key, other cluster), ends the program. With COVEY_PEERS=n it also waits for n peers, 30 s at most.
///
/// With --covey-gpu-processes or COVEY_GPU_PROCESSES=1 the program is started once more for each GPU that it would offer; those processes serve, and
/// end with this one. The main coroutine starts when they are there, too. See gpu/README.md, "GPUs as members".
///
/// Exit code: what the coroutine returns; 1 after an exception, which is printed; 2 for flags or a configuration that cannot
/// be meant or used; 128 + n after signal n. SIGINT and SIGTERM ask everything to stop; a serving peer first finishes what it has taken and hands over what others
/// need, which may take a minute (two with processes for GPUs). A second one ends the process.
template <class F>
    requires std::is_invocable_v<F&, peer&>
int run(int argc, char** argv, F main_task, const peer_config& defaults = {}) {
    using result = std::invoke_result_t<F&, peer&>;
    if constexpr (std::is_same_v<result, task<int>>) {
        return detail::run_program(argc, argv, std::move(main_task), defaults);
    } else {
        static_assert(std::is_same_v<result, task<void>>, "covey: run() takes a coroutine function task<int>(covey::peer&)");
        return detail::run_program(
            argc, argv,
            [f = std::move(main_task)](peer& self) mutable -> task<int> {
                co_await f(self);
                co_return 0;
            },
            defaults);
    }
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/impl/run.ipp>
#endif
