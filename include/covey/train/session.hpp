// session: one rank's view of a training run.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/train/checkpoint.hpp>
#include <covey/train/metrics.hpp>

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey {
class team;
}

namespace covey::train {

namespace detail {
struct session_state;
}

/// The first parameter of a training function. Valid until the function returns.
///
/// The methods that return a task are collective: all ranks await them in the same order. They throw errc::group_broken when the team
/// changes. Let that propagate, and the function is called again on the new team.
class session {
public:
    /// For the library.
    explicit session(detail::session_state& state) noexcept : m_state(&state) {}

    /// Returns this rank's number, from 0.
    std::size_t rank() const noexcept { return group().rank(); }
    /// Returns the number of ranks.
    std::size_t size() const noexcept { return group().size(); }
    /// Returns how many cores this rank holds, rounded down, and at least 1.
    unsigned cores() const noexcept;
    /// Returns the team, which has this rank's GPUs and the reason for the last restart.
    const covey::team& team() const noexcept;
    /// Returns the group of all ranks. Pass its operations to `watch`.
    const cpu_group& group() const noexcept;

    /// Returns the newest intact checkpoint, or an empty one at the start of a run. Prints a warning for each damaged one that it skips.
    /// Throws storage::corrupt if all are damaged.
    task<saved_checkpoint> restore();
    /// Returns why `restore` skipped checkpoints, newest first.
    const std::vector<std::string>& damaged() const noexcept;
    /// Waits for the previous checkpoint, and starts writing this one in the background. Waiting peers join the team here.
    /// Throws storage::storage_error if the previous write failed, and errc::bad_argument without `run_options::checkpoints`, or
    /// if that has checkpoints of an earlier run and `restore` has not been called.
    /// After `is_preempted` has returned true, it waits until this checkpoint is durable, and then ends the function with an exception.
    task<void> save(checkpoint contents);
    /// Returns true, on all ranks at once, if the peer of any rank is draining or the run has been asked to stop. Call it after each step,
    /// and `save` if it is true. From its first call on, those peers and the stop request wait for that checkpoint.
    task<bool> is_preempted();
    /// Waits until the last checkpoint is durable, and all metrics are recorded. It happens by itself when the function ends.
    task<void> flush();

    /// Awaits an operation that depends on other ranks, such as a collective of a GPU group, under the watchdog.
    task<void> watch(task<void> operation, std::string_view name = "a collective operation");
    /// The operation of `cpu_group`, watched. @{
    template <class Range, class Reduction>
        requires requires(const cpu_group& all, Range& data, Reduction how) { all.all_reduce(data, how); }
    task<void> all_reduce(Range& data, Reduction how) {
        return watch(group().all_reduce(data, std::move(how)), "all_reduce");
    }
    template <class Range>
        requires requires(const cpu_group& all, Range& data) { all.broadcast(data); }
    task<void> broadcast(Range& data, std::size_t root = 0) {
        return watch(group().broadcast(data, root), "broadcast");
    }
    task<void> barrier() { return watch(group().barrier(), "barrier"); }
    /// @}
    /// Returns the sum of the ranks' values.
    task<double> total(double value);
    /// Returns how many operations this rank has passed to `watch`, which includes the collectives above.
    std::uint64_t operations() const noexcept;

    /// Records metrics; see `metrics::log`. If several ranks log a name at one step, the lowest counts. The values of other ranks reach
    /// rank 0 at the next `save` or `flush`, or at the end.
    template <std::integral Step>
    void log(Step step, std::initializer_list<scalar> values) {
        record(static_cast<std::int64_t>(step), {values.begin(), values.size()});
    }

private:
    void record(std::int64_t step, std::span<const scalar> values);

    detail::session_state* m_state;
};

}  // namespace covey::train
