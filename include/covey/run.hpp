// run(): the main function of a program that is a peer.
#pragma once

#include <covey/core/function.hpp>
#include <covey/peer.hpp>

#include <type_traits>

namespace covey {

namespace detail {

/// `peer_config{}`, whose constructor and destructor a program then need not compile.
const peer_config& default_config();

/// `main_function`, if any, runs on the calling thread after `main_task`.
int run_program(int argc, char** argv, unique_function<task<int>(peer&)> main_task, const peer_config& defaults,
                unique_function<int(peer&)> main_function = {});

}  // namespace detail

/// `int main(int argc, char** argv) { return covey::run(argc, argv, run); }` with `task<int> run(covey::peer& self)` (or
/// task<void>): makes this process a peer, runs the coroutine on it if this is the main peer of its job, and leaves. A serving
/// peer instead serves until the main one has left (exit code 0) or is lost (1).
///
/// An ordinary function `int(peer&)` can take the coroutine's place. It runs on the calling thread, and sees a signal as a stop request
/// on `self.root_context().stop`.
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
/// When the coroutine returns, the job finishes its one-way messages, and its actors run `on_stop`. Each phase gives up after
/// COVEY_ACTOR_END_TIMEOUT without progress, 10 s by default. `on_stop` also runs after an exception or a signal.
///
/// Exit code: what the coroutine returns; 1 after an exception, a dropped message or a failed `on_stop`; 2 for flags or a configuration that cannot
/// be meant or used; 128 + n after signal n. SIGINT and SIGTERM ask everything to stop; a serving peer first finishes what it has taken and hands over what others
/// need, which may take a minute (two with processes for GPUs). Repeating the signal ends the process. With COVEY_DRAIN_TIMEOUT a serving
/// peer leaves within that time instead, and ignores further signals.
template <class F>
    requires std::is_invocable_v<F&, peer&>
int run(int argc, char** argv, F main_task, const peer_config& defaults = detail::default_config()) {
    using result = std::invoke_result_t<F&, peer&>;
    if constexpr (std::is_same_v<result, task<int>>) {
        return detail::run_program(argc, argv, std::move(main_task), defaults);
    } else if constexpr (std::is_same_v<result, int>) {
        return detail::run_program(argc, argv, [](peer&) -> task<int> { co_return 0; }, defaults, std::move(main_task));
    } else {
        static_assert(std::is_same_v<result, task<void>>,
                      "covey: run() takes a coroutine function task<int>(covey::peer&) or a function int(covey::peer&)");
        return detail::run_program(
            argc, argv,
            [f = std::move(main_task)](peer& self) mutable -> task<int> {
                co_await f(self);
                co_return 0;
            },
            defaults);
    }
}

/// For a program that constructs its own peer: blocks while `self` serves its job. Returns 0 when the main peer has left, and 1 when it
/// is lost, when work was dropped, or after `self.request_stop()`. Throws as peer::wait_until_joined does. Must not be called from a worker.
int serve_until_job_ends(peer& self);

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/impl/run.ipp>
#endif
