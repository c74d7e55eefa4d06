// Turns a trial's function and its arguments into a call that code without templates can start.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/function.hpp>
#include <covey/place/team.hpp>
#include <covey/tune/results.hpp>
#include <covey/tune/trial.hpp>

#include <array>
#include <tuple>

namespace covey::tune::detail {

/// Has one of the three functions that start a trial. Each copies what it is given.
struct launcher {
    unique_function<task<outcome>(const call_options&, const assignment&)> start_call{};
    unique_function<task<outcome>(const team_options&, const assignment&)> start_team{};
    unique_function<task<outcome>(const call_options&, const assignment&, const std::string& study_id, bool is_probe)> start_program{};
    run_description description{};                                 ///< with `start_program`
    unique_function<void(const std::string& study_id)> on_open{};  ///< optional, and may block
    unique_function<void(const trial_record&)> on_result{};        ///< optional; gets each trial that ends with values, on any thread
};

/// Copies the options, and checks them when the task starts.
task<results> run_study(const options& how, launcher starts);

template <class R>
inline constexpr bool is_objective = std::is_arithmetic_v<R> || std::same_as<R, std::vector<double>>;
template <std::size_t N>
inline constexpr bool is_objective<std::array<double, N>> = true;

template <class R>
task<std::vector<double>> values_of(task<R> function) {
    const R returned = co_await std::move(function);
    if constexpr (std::is_arithmetic_v<R>) {
        co_return std::vector<double>(1, static_cast<double>(returned));
    } else {
        co_return std::vector<double>(returned.begin(), returned.end());
    }
}

template <class F>
struct trial_function {};

template <class R, class... Ps>
    requires is_objective<R>
struct trial_function<task<R> (*)(trial&, Ps...)> {
    using arguments = std::tuple<wire::owned_t<std::decay_t<Ps>>...>;

    template <auto F>
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
    static task<outcome> run(context& call, assignment what, wire::owned_t<std::decay_t<Ps>>... args) {
        trial handle(call, nullptr, std::move(what));
        co_return co_await handle.execute(values_of(F(handle, std::move(args)...)));
    }

    template <auto F>
    static launcher bind(arguments args) {
        return {.start_call = [kept = std::move(args)](const call_options& how, const assignment& what) {
            return std::apply([&](const auto&... each) { return remote(how, fn<&run<F>>, what, each...); }, kept);
        }};
    }
};

template <class R, class... Ps>
    requires is_objective<R>
struct trial_function<task<R> (*)(trial&, team&, Ps...)> {
    using arguments = std::tuple<wire::owned_t<std::decay_t<Ps>>...>;

    template <auto F>
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a team outlives its function
    static task<outcome> run(team& ranks, assignment what, wire::owned_t<std::decay_t<Ps>>... args) {
        trial handle(ranks.call(), &ranks, std::move(what));
        co_return co_await handle.execute(values_of(F(handle, ranks, std::move(args)...)));
    }

    template <auto F>
    static launcher bind(arguments args) {
        return {.start_team = [kept = std::move(args)](const team_options& how, const assignment& what) {
            return std::apply([&](const auto&... each) { return run_team(how, fn<&run<F>>, what, each...); }, kept);
        }};
    }
};

template <class Function>
using function_of = trial_function<std::remove_const_t<decltype(Function::function)>>;

}  // namespace covey::tune::detail
