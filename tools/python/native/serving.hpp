// The remote functions of Python peers.
#pragma once

#include <python/native/pool.hpp>

#include <covey/task/stream.hpp>

namespace pycovey {

/// `needed`: the objects that are arguments. The scheduler prefers their host.
covey::task<outcome> run_function(covey::context& about, order what, std::vector<covey::byte_object> needed);
/// The first item only says whether the generator has been created.
covey::stream<outcome> run_generator(covey::context& about, order what, std::vector<covey::byte_object> needed);

/// Runs a task in an interpreter of the pool.
struct task_run {
    order what;
    std::uint64_t gpus = 0;
    fetched_objects fetched{};
    std::uint64_t target = 0;   ///< of a generator, whose interpreter stays in `process` if it has returned
    interpreter_ptr process{};  ///< these three: an attempt that has begun
    job_ptr work{};
    std::unique_ptr<worker_slot> held{};

    /// The outcome is `crashed` if the interpreter ends.
    covey::task<outcome> run();
    /// The same for a caller that never repeats it, to whom that is a failure.
    covey::task<outcome> run_once();
};

/// Returns a new number for an actor or generator.
std::uint64_t new_target() noexcept;
/// Returns the order for a later step of what `first` has made.
order step_of(action what, const order& first);

using extension::at_exit;

}  // namespace pycovey
