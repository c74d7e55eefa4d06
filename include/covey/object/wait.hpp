// Many objects at a time: get_all, wait_all, wait_any.
#pragma once

#include <covey/core/detail/algorithm.hpp>
#include <covey/object/object.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <atomic>
#include <cstddef>
#include <optional>
#include <utility>
#include <vector>

namespace covey {

namespace detail {

/// Objects that one of these functions has on their way here at the same time; each large one has several parts under way.
inline constexpr std::size_t objects_at_once = 128;

task<std::size_t> wait_any_object(std::vector<std::shared_ptr<object_state>> all);

/// One of the coroutines that share the objects.
template <class T>
task<void> get_some(const std::vector<object<T>>& all, std::vector<std::optional<object_view<T>>>& views, std::atomic<std::size_t>& next) {
    for (std::size_t i; (i = next.fetch_add(1, std::memory_order_relaxed)) < all.size();) views[i].emplace(co_await all[i].get());
}

}  // namespace detail

/// The values of many objects, in their order. The first failure ends it.
template <class T>
task<std::vector<object_view<T>>> get_all(std::vector<object<T>> all) {
    std::vector<std::optional<object_view<T>>> views(all.size());
    std::atomic<std::size_t> next{0};
    std::vector<task<void>> beside;
    for (std::size_t i = std::min(all.size(), detail::objects_at_once); i != 0; --i) beside.push_back(detail::get_some(all, views, next));
    co_await when_all(std::move(beside));
    std::vector<object_view<T>> result;
    result.reserve(all.size());
    for (auto& each : views) result.push_back(*std::move(each));
    co_return result;
}

/// Waits until the values of all are here: then `get` gives them at once, as long as there are handles. The first failure ends it.
template <class T>
task<void> wait_all(std::vector<object<T>> all) {
    static_cast<void>(co_await get_all(std::move(all)));
}

/// Waits until the value of any object is on this peer, and returns its index. Starts with 128 objects, including one of each owner,
/// and fetches more while none is arriving. Throws errc::bad_argument for an empty list, and the first error of a fetch.
template <class T>
task<std::size_t> wait_any(std::vector<object<T>> all) {
    std::vector<std::shared_ptr<detail::object_state>> states;
    states.reserve(all.size());
    for (const object<T>& each : all) states.push_back(each.state());
    return detail::wait_any_object(std::move(states));
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/wait.ipp>
#endif
