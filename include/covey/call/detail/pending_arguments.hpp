// Arguments that stand for a value which does not exist yet, or is stored elsewhere.
#pragma once

#include <covey/task/future.hpp>
#include <covey/task/when_all.hpp>
#include <covey/wire/held_view.hpp>

#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

template <class T>
inline constexpr bool is_future = false;
template <class T>
inline constexpr bool is_future<future<T>> = true;

/// Starts calls with stored inputs; see is_stored_input. The object module specializes it.
template <class F, class = void>
struct flow_starter {
    static_assert(sizeof(F) == 0, "covey: include <covey/object/spawn_object.hpp> to pass an object where the function takes a value");
};

template <class Kept, class Arg>
consteval void check_future_argument() {
    static_assert(!std::is_lvalue_reference_v<Arg>,
                  "covey: a future feeds one call: pass std::move(it), or use spawn_object() to feed many");
    static_assert(std::is_convertible_v<decltype(std::declval<typename std::decay_t<Arg>::awaiter&>().await_resume()), Kept>,
                  "covey: the result of a future does not convert to the parameter type of the function");
}

/// One argument of a call that waits for futures.
template <class Kept>
class pending_argument {
public:
    template <class Arg>
    pending_argument(std::in_place_t, Arg&& argument) {
        if constexpr (is_future<std::decay_t<Arg>>) {
            check_future_argument<Kept, Arg>();
            m_pending.emplace(convert(std::forward<Arg>(argument)));
        } else {
            static_assert(std::is_convertible_v<Arg, Kept>,
                          "covey: an argument of remote() does not convert to the parameter type of the function");
            wire::own_elements(m_value.emplace(std::forward<Arg>(argument)));
        }
    }

    task<void> wait() {
        if (m_pending) m_value.emplace(co_await std::move(*m_pending));
    }
    Kept&& take() noexcept { return std::move(*m_value); }

private:
    template <class T>
    static task<Kept> convert(future<T> input) {
        T result = co_await std::move(input);
        Kept value(std::move(result));
        wire::own_elements(value);
        co_return value;
    }

    std::optional<Kept> m_value;
    std::optional<task<Kept>> m_pending;
};

/// Awaits all arguments and then `start(values...)`. The first failure cancels the other futures.
template <class Result, class Start, class... Kept>
task<Result> call_when_ready(Start start, pending_argument<Kept>... arguments) {
    std::vector<task<void>> waits;
    (waits.push_back(arguments.wait()), ...);
    co_await when_all(std::move(waits));
    task<Result> call = start(arguments.take()...);
    co_return co_await std::move(call);
}

template <class Result, class Start, class... Kept, class... Args>
task<Result> start_when_ready(Start start, std::type_identity<std::tuple<Kept...>>, Args&&... args) {
    return call_when_ready<Result>(std::move(start), pending_argument<Kept>(std::in_place, std::forward<Args>(args))...);
}

}  // namespace covey::detail
