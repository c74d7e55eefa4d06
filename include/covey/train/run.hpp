// train::run: an elastic team with durable checkpoints, metrics and a watchdog.
#pragma once

#include <covey/call/portable_function.hpp>
#include <covey/core/error.hpp>
#include <covey/core/option_text.hpp>
#include <covey/object/packed.hpp>
#include <covey/place/team.hpp>
#include <covey/train/arguments.hpp>
#include <covey/train/session.hpp>

#include <array>
#include <chrono>
#include <stdexcept>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::train {

/// The options of `run`.
struct run_options {
    /// The number of ranks and the resources of each.
    team_options team{};
    /// A directory that all ranks share, or "s3://bucket/prefix". Empty means no checkpoints.
    option_text checkpoints{};
    /// Which checkpoints are kept.
    retention keep{};
    /// Where metrics are recorded. All ranks must share the directory.
    metrics_options metrics{};
    /// How long a rank may wait for the others before the run fails with `stalled`. Zero means no limit. A stop request waits
    /// as long for the checkpoint that follows `session::is_preempted`.
    duration stall_timeout = std::chrono::minutes(10);
    /// Resumes checkpoints that another function has saved, or one with other arguments. See `may_change` for a single argument.
    bool allow_changes = false;
};

/// Thrown when ranks have waited for `stall_timeout`. The message names the rank, process and host that they waited for.
class stalled : public basic_error<> {
public:
    using basic_error::basic_error;
};

namespace detail {

using rank_function = portable_function<task<packed>(session&, packed)>;
/// Checks and copies the options at once.
task<packed> run_packed(const run_options& options, rank_function function, packed arguments, argument_record recorded);

template <class Function>
struct training_function {};

template <class Result, class... Parameters>
struct training_function<task<Result> (*)(session&, Parameters...)> {
    using result = Result;
    using arguments = std::tuple<wire::owned_t<std::decay_t<Parameters>>...>;

    template <auto F>
    static task<packed> run_rank(session& run, packed encoded) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
        auto values = std::exchange(encoded, {}).template unpack<arguments>();
        task<Result> running = std::apply([&run](auto&... each) { return F(run, std::move(each)...); }, values);
        if constexpr (std::is_void_v<Result>) {
            co_await std::move(running);
        } else {
            const Result value = co_await std::move(running);
            if (run.rank() == 0) co_return packed::from(value);
        }
        co_return packed();
    }

    static task<Result> unpack(task<packed> running) {
        const packed value = co_await std::move(running);
        if constexpr (!std::is_void_v<Result>) co_return value.template unpack<Result>();
    }
};

}  // namespace detail

/// F is a coroutine `task<R> f(train::session&, parameters...)`, and Args convert to its parameters.
template <auto F, class... Args>
concept trains_with =
    std::constructible_from<typename detail::training_function<decltype(F)>::arguments, typename detail::argument_traits<Args>::type...>;

/// Calls the function on every rank of a team, as `run_team` does, and returns the result of rank 0.
///
/// The function is called again when a rank is lost or peers join, and continues from `session::restore`. So does a later run with the same
/// `checkpoints`, which throws errc::bad_argument if its function or arguments differ. Also throws what `run_team` throws,
/// `stalled`, and storage::storage_error.
template <auto F, class... Args>
    requires trains_with<F, Args&&...>
auto run(const run_options& options, covey::detail::fn_t<F> /*function*/, Args&&... args) {
    using function = detail::training_function<decltype(F)>;
    const std::array<const std::string_view*, sizeof...(Args)> changeable_fields{detail::argument_traits<Args>::fields(args)...};
    const auto convert = []<class... Given>(Given&&... given) {
        wire::detail::refuse_sliced_in(std::type_identity<typename function::arguments>(), given...);
        return typename function::arguments(std::forward<Given>(given)...);
    };
    const typename function::arguments arguments = convert(detail::argument_traits<Args>::get(std::forward<Args>(args))...);
    packed encoded = packed::from(arguments);
    detail::argument_record recorded;
    if (!options.checkpoints.empty()) recorded = detail::record_arguments<F>(arguments, changeable_fields);
    const auto run_rank = detail::rank_function::of<&function::template run_rank<F>>();
    return function::unpack(detail::run_packed(options, run_rank, std::move(encoded), std::move(recorded)));
}

}  // namespace covey::train
