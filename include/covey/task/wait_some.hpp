// wait_some: waits for k of n futures, and cancels none.
#pragma once

#include <covey/core/detail/dependent.hpp>
#include <covey/core/time.hpp>
#include <covey/task/task.hpp>

#include <concepts>
#include <cstddef>
#include <iterator>
#include <utility>
#include <vector>

namespace covey {

namespace detail {

/// Returns when `count` of the waits have ended, in any way, or after `limit`.
task<void> wait_for_count(std::vector<task<void>> waits, std::size_t count, duration limit);

template <class Range>
concept future_range = requires(const Range& all) {
    { std::begin(all)->is_ready() } -> std::same_as<bool>;
    { std::begin(all)->wait() } -> std::same_as<task<void>>;
};

template <future_range Range>
std::vector<std::size_t> ready_indices(const Range& futures) {
    std::vector<dependent<std::size_t, Range>> ready;
    std::size_t index = 0;
    for (const auto& each : futures) {
        if (each.is_ready()) ready.push_back(index);
        ++index;
    }
    return ready;
}

template <future_range Range>
task<std::vector<std::size_t>> wait_some_of(const Range* futures, std::size_t count, duration limit) {
    std::vector<std::size_t> ready = detail::ready_indices(*futures);
    if (ready.size() >= count || limit <= duration::zero()) co_return ready;
    std::vector<task<void>> waits;
    for (const auto& each : *futures) {
        if (each) waits.push_back(each.wait());
    }
    co_await wait_for_count(std::move(waits), count, limit);
    co_return detail::ready_indices(*futures);
}

}  // namespace detail

/// `auto ready = co_await wait_some(futures, 2, 1s)`: waits until `count` of a range of `future` or `object_future` have finished, with a
/// result or an error, or until `limit` has passed. Returns the indices of all that have finished, in ascending order: fewer than `count`
/// after the limit. It takes no result and cancels nothing, also if it is cancelled itself. Empty futures, such as those already awaited,
/// are skipped, and if fewer than `count` are left, it waits for all of those. The range must not change meanwhile.
template <detail::future_range Range>
task<std::vector<std::size_t>> wait_some(const Range& futures, std::size_t count, time_span limit = duration::max()) {
    return detail::wait_some_of(&futures, count, limit);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/wait_some.ipp>
#endif
