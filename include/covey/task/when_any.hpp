// when_any: runs tasks beside each other and gives the result of the first that ends.
#pragma once

#include <covey/core/detail/dependent.hpp>
#include <covey/core/error.hpp>
#include <covey/task/detail/as_task.hpp>
#include <covey/task/detail/joins.hpp>
#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/detail/untyped_task.hpp>

#include <array>
#include <cstddef>
#include <memory>
#include <span>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

namespace covey {

namespace detail {

/// Runs the alternatives, and returns the winner's index or throws its exception.
task<std::size_t> run_race(std::span<untyped_task> alternatives);

/// A task that can also be awaited as an lvalue.
template <class T>
class [[nodiscard("it does nothing until it is awaited")]] race_task : public task<T> {
public:
    explicit race_task(task<T> racing) noexcept : task<T>(std::move(racing)) {}
    task_awaiter<T> operator co_await() noexcept { return task_awaiter<T>(*this); }
};

template <class... Ts>
class race_results {
    static_assert((!std::is_reference_v<Ts> && ...), "covey: when_any gives no references: let the tasks give pointers");

public:
    using winner = std::variant<value_or_monostate<Ts>...>;

    static task<winner> run(task<Ts>... tasks) {
        (submit_if_ordered(tasks), ...);
        race_results results;
        auto all = results.bind(std::index_sequence_for<Ts...>(), tasks...);
        task<std::size_t> racing = run_race(all);
        const std::size_t index = co_await std::move(racing);
        co_return results.template pick<0>(index);
    }

private:
    template <std::size_t... I>
    std::array<untyped_task, sizeof...(Ts)> bind(std::index_sequence<I...>, task<Ts>&... tasks) noexcept {
        return {untyped_task(std::move(tasks), std::get<I>(m_values))...};
    }
    template <std::size_t I>
    winner pick(std::size_t index) {
        if constexpr (I + 1 < sizeof...(Ts)) {
            if (index != I) return pick<I + 1>(index);
        }
        return winner(std::in_place_index<I>, value_of(std::get<I>(m_values)));
    }

    std::tuple<slot<Ts>...> m_values;
};

template <class T>
using indexed_winner = std::pair<std::size_t, value_or_monostate<T>>;

template <class T>
task<indexed_winner<T>> race_vector(std::vector<task<T>> tasks) {
    static_assert(!std::is_reference_v<T>, "covey: a vector holds no references: let the tasks give pointers");
    std::vector<slot<T>> values(tasks.size());
    std::vector<dependent<untyped_task, T>> all;
    all.reserve(tasks.size());
    for (std::size_t i = 0; i < tasks.size(); ++i) {
        submit_if_ordered(tasks[i]);
        all.emplace_back(std::move(tasks[i]), values[i]);
    }
    task<std::size_t> racing = run_race(all);
    const std::size_t index = co_await std::move(racing);
    co_return indexed_winner<T>(index, value_of(values[index]));
}

/// `Element` is a reference if the vector's elements stay where they are.
template <class Element, class Vector>
std::vector<task<await_result<Element>>> alternatives_of(Vector& waits) {
    std::vector<task<await_result<Element>>> tasks;
    tasks.reserve(waits.size());
    for (auto& each : waits) tasks.push_back(detail::alternative(static_cast<Element&&>(each)));
    return tasks;
}

}  // namespace detail

/// `auto r = co_await when_any(f(), g())`: a variant whose `index()` tells which task ended first and which holds its
/// value (std::monostate for void). If it ended with an exception, that is rethrown. The others are stopped and awaited.
///
/// Only the winner takes a value from a channel, stream, future or queue. That also holds for a task that takes one value and ends
/// without waiting again; see `claim_result`. Other results of the losers are dropped.
template <class... Ts>
    requires(sizeof...(Ts) != 0)
detail::race_task<std::variant<detail::value_or_monostate<Ts>...>> when_any(task<Ts>... tasks) {
    using results = detail::race_results<Ts...>;
    return detail::race_task<typename results::winner>(results::run(std::move(tasks)...));
}

/// The same for any awaitables: `when_any(a.receive(), b.receive(), schedule_after(1s))`. A send or `acquire` that loses has had no
/// effect. A named awaitable, such as a future, is awaited in place, and can be awaited again if it loses.
template <detail::awaitable... Awaitables>
    requires(!(detail::task_rvalue<Awaitables> && ...))
auto when_any(Awaitables&&... waits) {
    return covey::when_any(detail::alternative(std::forward<Awaitables>(waits))...);
}

/// The same for any number of tasks of one type: {index, value}. Throws errc::bad_argument for none.
template <class T>
detail::race_task<detail::indexed_winner<T>> when_any(std::vector<task<T>>&& tasks) {
    if (tasks.empty()) throw error(errc::bad_argument, "when_any needs at least one task");
    return detail::race_task<detail::indexed_winner<T>>(detail::race_vector(std::move(tasks)));
}

/// Does not compile, and says why.
template <class T>
detail::race_task<detail::indexed_winner<T>> when_any(const std::vector<task<T>>& /*tasks*/) {
    static_assert(sizeof(task<T>) == 0, "covey: when_any takes over the tasks of a vector: write when_any(std::move(tasks))");
    return covey::when_any(std::vector<task<T>>());
}

/// The same for other awaitables. The elements of a named vector are awaited in place. @{
template <detail::awaitable Awaitable>
    requires(!detail::is_task<Awaitable>)
auto when_any(std::vector<Awaitable>&& waits) {
    std::vector<Awaitable> owned = std::move(waits);
    return covey::when_any(detail::alternatives_of<Awaitable>(owned));
}
template <class Awaitable>
    requires detail::awaitable<Awaitable&>
auto when_any(std::vector<Awaitable>& waits) {
    return covey::when_any(detail::alternatives_of<Awaitable&>(waits));
}
/// @}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/when_any.ipp>
#endif
