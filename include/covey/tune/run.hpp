// tune::run: runs a study.
#pragma once

#include <covey/tune/detail/launcher.hpp>

#include <concepts>
#include <utility>

namespace covey::tune {

/// `fn<f>` for a coroutine `task<R> f(trial&, parameters...)` or `task<R> f(trial&, team&, parameters...)` that accepts `Args`.
/// R is a number, or with several objectives a `std::array<double, N>` or `std::vector<double>`.
template <class Function, class... Args>
concept trial_function = std::constructible_from<typename detail::function_of<Function>::arguments, Args...>;

/// `results found = co_await tune::run({.trials = 200, .prune = tune::asha(3)}, fn<fit>, args...)` runs trials until that many have
/// finished or a grid is exhausted. Each trial gets a copy of the arguments, so pass large data as an object.
///
/// A trial that throws, crashes or returns NaN is recorded as failed. The study itself throws errc::bad_argument for invalid options,
/// errc::no_such_resources if no peer can run a trial, study_error for its files and for `options::max_initial_failures`, and
/// `stopped`. With `options::study`, it can then be resumed by running it again.
template <class Function, class... Args>
    requires trial_function<Function, Args...>
task<results> run(const options& how, Function, Args&&... args) {
    using function = detail::function_of<Function>;
    wire::detail::refuse_sliced_in(std::type_identity<typename function::arguments>(), args...);
    return detail::run_study(how, function::template bind<Function::function>(
                                      covey::detail::values_at_call<typename function::arguments>(std::forward<Args>(args)...)));
}

}  // namespace covey::tune
