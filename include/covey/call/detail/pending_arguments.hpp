// Arguments that stand for a value which does not exist yet, or is stored elsewhere.
#pragma once

#include <covey/call/detail/background_reader.hpp>
#include <covey/call/detail/locality.hpp>
#include <covey/call/detail/snapshot.hpp>
#include <covey/task/future.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/when_all.hpp>
#include <covey/wire/detail/slicing.hpp>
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

/// Whether the arguments fit the signature only after their futures have been awaited.
template <class Signature, class... Args>
concept needs_futures = (is_future<std::decay_t<Args>> || ...) && Signature::arity == sizeof...(Args);

/// For calls that cannot fetch their inputs.
template <class... Args>
void refuse_stored_inputs() {
    static_assert(!(is_stored_input<std::decay_t<Args>> || ...),
                  "covey: an argument does not convert, and actor methods and streams do not fetch objects. Take a covey::object<T> and "
                  "co_await its get(); pass an object_future as co_await it.to_object()");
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
            static_assert(std::is_convertible_v<Arg, Kept>, "covey: an argument does not convert to the parameter type of the function");
            wire::own_elements(m_value.emplace(std::forward<Arg>(argument)));
            detail::snapshot(*m_value);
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
        wire::detail::refuse_sliced<Kept>(result);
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

/// The same for a call that returns a stream.
template <class Stream, class Start, class... Kept>
Stream stream_when_ready(Start start, pending_argument<Kept>... arguments) {
    std::vector<task<void>> waits;
    (waits.push_back(arguments.wait()), ...);
    co_await when_all(std::move(waits));
    Stream items = start(arguments.take()...);
    while (auto each = co_await items.next()) co_yield std::move(*each);
}

template <class Result, class Start, class... Kept, class... Args>
auto start_when_ready(Start start, std::type_identity<std::tuple<Kept...>>, Args&&... args) {
    if constexpr (is_stream<Result>) {
        return detail::read_in_background(
            stream_when_ready<Result>(std::move(start), pending_argument<Kept>(std::in_place, std::forward<Args>(args))...));
    } else {
        return call_when_ready<Result>(std::move(start), pending_argument<Kept>(std::in_place, std::forward<Args>(args))...);
    }
}

}  // namespace covey::detail
