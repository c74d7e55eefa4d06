// python::call: runs a Python function on a peer, by its import name.
#pragma once

#include <covey/python/detail/convert.hpp>
#include <covey/python/detail/protocol.hpp>
#include <covey/python/exception.hpp>

#include <string_view>

namespace covey::python {

/// What a call of Python can return. `void` ignores the value.
template <class T>
concept result = std::is_void_v<T> || (std::is_object_v<T> && std::move_constructible<T>);

namespace detail {

template <class... Args>
request request_of(action what, std::string_view name, const Args&... args) {
    return {.what = what, .name = std::string(name), .arguments = detail::write_arguments(args...)};
}

template <result R>
R result_of(const reply& answer, [[maybe_unused]] std::string_view name) {
    check(answer);
    if constexpr (!std::is_void_v<R>)
        return reader(answer.result.root, answer.result.arrays, "the result of " + std::string(name)).get<R>();
}

template <result R>
task<R> read_result(task<reply> calling, std::string name) {
    const reply answer = co_await std::move(calling);
    co_return detail::result_of<R>(answer, name);
}

}  // namespace detail

/// `double r = co_await python::call<double>("math.hypot", 3, 4)`: imports a function and runs it in a Python process, which a peer starts
/// on its host and keeps. The call takes one core unless the options say otherwise, and goes only to peers whose Python can import the
/// function. The arguments are converted before this returns.
///
/// Throws python::exception for what the function raises, which is a TypeError that names the argument if one does not fit its
/// annotation. Throws errc::bad_argument if the result is no R, errc::unknown_function with each peer's reason if none can run it,
/// errc::peer_lost if Python crashes on every attempt, and as `remote`. @{
template <result R = void, class... Args>
task<R> call(const call_options& options, std::string_view function, Args&&... args) {  // NOLINT(*-missing-std-forward)
    return detail::read_result<R>(
        detail::call_in_companion(options, {}, detail::request_of(detail::action::call_function, function, args...)),
        std::string(function));
}
template <result R = void, class... Args>
task<R> call(std::string_view function, Args&&... args) {
    return python::call<R>(call_options{}, function, std::forward<Args>(args)...);
}
/// @}

}  // namespace covey::python
