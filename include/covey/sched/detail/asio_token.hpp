// The token use_task, and what its forms for standalone Asio and Boost.Asio share. It includes neither.
#pragma once

#include <exception>
#include <system_error>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey {

/// The type of `use_task`.
struct use_task_t {};

/// A completion token: `std::size_t n = co_await socket.async_read_some(buffer, covey::use_task);` in any coroutine of this
/// library that runs on a `covey::pool`. The socket, timer or acceptor must have been made on that pool's `io()`, and must
/// outlive the await, as the buffers must. Nothing starts before the await.
///
/// Gives what the operation completes with behind its error code: nothing, a value, or a tuple. Throws std::system_error with
/// that code, `stopped` when the coroutine was asked to stop (the operation is then cancelled, by its own cancellation slot,
/// so others on the same socket go on), and errc::no_peer where no pool runs it. With Asio's adapter `as_tuple(covey::use_task)`
/// nothing is thrown but a stop that came before the start: the tuple holds the error code, operation_aborted for a stop.
///
/// The coroutine goes on, on the thread that got the event, without a hop. Asio's operation lives in the coroutine's frame
/// where it fits; with a stop token that may ask, Asio allocates a few bytes for the cancellation.
inline constexpr use_task_t use_task{};

namespace detail {

template <class...>
inline constexpr bool starts_with_error = false;
template <class First, class... Rest>
inline constexpr bool starts_with_error<First, Rest...> =
    std::is_same_v<First, std::error_code> || std::is_same_v<First, std::exception_ptr>;

/// Returns nothing, the only value, or a tuple.
template <class... Values>
auto operation_values(Values&... all) {
    if constexpr (sizeof...(Values) == 1) {
        return (std::move(all), ...);
    } else if constexpr (sizeof...(Values) > 1) {
        return std::tuple<Values...>(std::move(all)...);
    }
}

}  // namespace detail

}  // namespace covey
