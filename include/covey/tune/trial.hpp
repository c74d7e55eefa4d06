// trial: what a trial's function uses to get its parameters, report its progress and save its state.
#pragma once

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>
#include <covey/tune/detail/messages.hpp>
#include <covey/tune/detail/state_format.hpp>
#include <covey/tune/record.hpp>

#include <concepts>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace covey {
class team;
}

namespace covey::tune {

/// A string or a number.
template <class T>
concept choosable = std::convertible_to<const T&, std::string_view> || std::is_arithmetic_v<T>;

namespace detail {

/// What a choice among values of these types returns.
template <class... Ts>
struct chosen {
    using type = std::string;
};
template <class... Ts>
    requires(std::is_arithmetic_v<Ts> && ...)
struct chosen<Ts...> {
    using type = std::common_type_t<Ts...>;
};

alternative alternative_of(std::string text);
alternative alternative_of(double number);
class session;

}  // namespace detail

/// The handle of one trial, valid until its function returns. Use it from one coroutine at a time.
///
/// A parameter is defined by asking for it, so one may depend on another. Asking again gives the same value, also after a restart and
/// on every rank of a team. Every awaitable method throws errc::bad_argument for invalid arguments, and `stopped` once the trial has been
/// pruned or paused; let that exception pass.
class trial {
public:
    /// For the library. `ranks` is null unless the trial is a team.
    trial(const context& call, team* ranks, detail::assignment what);
    ~trial();
    trial(const trial&) = delete;
    trial& operator=(const trial&) = delete;

    /// Returns its number in the study, from 0. A call that only shows a resumed study its parameters is no trial, and has a number from
    /// 1,000,000,000.
    std::size_t number() const noexcept;
    /// Returns a seed for its own randomness, which depends only on the study's seed and on `number`.
    std::uint64_t seed() const noexcept;
    /// Returns the call that runs it, with its GPUs and its stop token.
    const context& call() const noexcept;

    /// Returns a number from `low` to `high`. With a `step`, it is one of `low`, `low + step` and so on.
    task<double> uniform(std::string_view name, double low, double high, double step = 0);
    /// Returns a number from `low` to `high` on a logarithmic scale. `low` must be above 0.
    task<double> log_uniform(std::string_view name, double low, double high);
    /// Returns an integer from `low` to `high`, both included. Their magnitudes must be below 2^52.
    task<std::int64_t> integer(std::string_view name, std::int64_t low, std::int64_t high);
    /// The same on a logarithmic scale. `low` must be at least 1.
    task<std::int64_t> log_integer(std::string_view name, std::int64_t low, std::int64_t high);

    /// Returns one of some distinct strings or numbers: `choice("optimizer", "sgd", "adam")`.
    template <choosable... Ts>
        requires(sizeof...(Ts) != 0 && ((std::is_arithmetic_v<Ts> && ...) || !(std::is_arithmetic_v<Ts> || ...)))
    task<typename detail::chosen<Ts...>::type> choice(std::string_view name, const Ts&... alternatives) {
        using value = typename detail::chosen<Ts...>::type;
        return choose(std::string(name), std::vector<value>{value(alternatives)...});
    }
    /// The same for the elements of a vector.
    template <choosable T>
    task<typename detail::chosen<T>::type> choice(std::string_view name, const std::vector<T>& alternatives) {
        return choose(std::string(name), std::vector<typename detail::chosen<T>::type>(alternatives.begin(), alternatives.end()));
    }

    /// Reports an intermediate value of the first objective. Steps start at 0 or above and increase. In a team, all ranks must call it
    /// together, and rank 0's value counts.
    task<void> report(std::int64_t step, double value);
    /// Reports a value as `report` does, and replaces the trial's checkpoint with a copy of `state`; in a team, with that of rank 0.
    /// Both are durable when the task ends. The state with the best value is kept too; see results::restore_best.
    template <class State>
        requires wire::serializable<State>
    task<void> commit(std::int64_t step, double value, const State& state) {
        return commit_bytes(step, value, is_first_rank() ? detail::encode_state<State>(state) : detail::state_bytes());
    }
    /// Loads the last committed state, which with `pbt` may be a donor's, or returns false if there is none. `state` must outlive the
    /// task. Throws errc::bad_argument if another type was committed, and another exception if the checkpoint is missing or damaged.
    template <wire::serializable State>
    task<bool> restore(State& state) {
        return detail::load_state(restore_bytes(), &state);
    }

    /// For the library. Returns a number, or the index of an alternative.
    task<double> suggest(const std::string& name, const distribution& range);
    /// For the library. Tells the study where the trial's command runs.
    task<void> name_folder(std::string folder);
    /// For the library. Runs the trial's function and classifies its end.
    task<detail::outcome> execute(task<std::vector<double>> function);

private:
    template <class T>
    task<T> choose(std::string name, std::vector<T> values) {
        using described = std::conditional_t<std::is_arithmetic_v<T>, double, std::string>;
        std::vector<alternative> offered;
        offered.reserve(values.size());
        for (std::size_t i = 0; i < values.size(); ++i) offered.push_back(detail::alternative_of(static_cast<described>(T(values[i]))));
        const double index = co_await choose_index(std::move(name), std::move(offered));
        co_return T(values[static_cast<std::size_t>(index)]);
    }

    task<double> choose_index(std::string name, std::vector<alternative> offered);
    bool is_first_rank() const noexcept;
    task<void> commit_bytes(std::int64_t step, double value, detail::state_bytes state);
    task<std::optional<detail::state_bytes>> restore_bytes();

    std::unique_ptr<detail::session> m_session;
};

}  // namespace covey::tune
