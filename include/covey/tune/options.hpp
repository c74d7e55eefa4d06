// The options of a study: objectives, sampler, scheduler, resources and files.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/progress.hpp>
#include <covey/core/time.hpp>

#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

/// Hyperparameter search.
namespace covey::tune {

/// Which values of an objective are better.
enum class direction : std::uint8_t { minimize, maximize };
inline constexpr direction minimize = direction::minimize;  ///< Lower is better.
inline constexpr direction maximize = direction::maximize;  ///< Higher is better.

/// One direction for each value that a trial returns: `maximize`, or `{maximize, minimize}`.
class objective_list {
public:
    static constexpr std::size_t max_size = 8;  ///< The largest number of objectives.

    /// Lists the directions in the order of the returned values.
    template <std::same_as<direction>... More>
        requires(sizeof...(More) < max_size)
    constexpr objective_list(direction first, More... more) noexcept : m_directions{first, more...}, m_size(1 + sizeof...(More)) {}

    /// Returns the directions.
    constexpr std::span<const direction> directions() const noexcept { return {m_directions.data(), m_size}; }

private:
    std::array<direction, max_size> m_directions;
    std::size_t m_size;
};

/// Chooses parameter values. Make one with `grid`, `random` or `tpe`.
struct sampler {
    /// The algorithms.
    enum class method : std::uint8_t { grid, random, tpe };
    method kind = method::tpe;        ///< The algorithm.
    std::size_t points = 0;           ///< See `grid`.
    std::size_t startup_trials = 10;  ///< See `tpe`.
};

/// Tries every combination once, and then ends the study. A real range without a step has `points` evenly spaced values, including its ends.
constexpr sampler grid(std::size_t points = 5) noexcept { return {sampler::method::grid, points, 0}; }
/// Draws each value independently.
constexpr sampler random() noexcept { return {sampler::method::random, 0, 0}; }
/// A multivariate tree-structured Parzen estimator. A parameter is random until `startup_trials` finished trials have used it.
constexpr sampler tpe(std::size_t startup_trials = 10) noexcept { return {sampler::method::tpe, 0, startup_trials}; }

/// Options of population-based training.
struct pbt_options {
    std::int64_t interval = 1;      ///< Steps per generation.
    double fraction = 0.25;         ///< This share of the worst trials copies from the same share of the best. At most 0.5.
    double factor = 1.2;            ///< Multiplies or divides a logarithmic value. Others move by `(factor - 1) / 2` of their range.
    double resample = 0.25;         ///< Probability of drawing a new random value instead.
    bool perturb_discrete = false;  ///< Also change integers and choices, which is safe only if the saved state does not depend on them.
};

/// Stops or redirects trials by their intermediate values. Make one with `asha`, `median` or `pbt`.
struct scheduler {
    /// The algorithms.
    enum class method : std::uint8_t { none, asha, median, pbt };
    method kind = method::none;      ///< The algorithm.
    std::size_t factor = 0;          ///< See `asha`.
    std::int64_t first_step = 0;     ///< No trial is pruned at an earlier step.
    std::size_t startup_trials = 0;  ///< See `median`.
    pbt_options population{};        ///< See `pbt`.
};

/// Asynchronous successive halving. At the steps `first_step * factor^k`, a trial continues only if it is in the best `1 / factor` of
/// the trials that have come that far.
constexpr scheduler asha(std::size_t factor = 3, std::int64_t first_step = 1) noexcept {
    return {scheduler::method::asha, factor, first_step, 0, {}};
}
/// Prunes a trial whose best value so far is worse than the median of the complete trials at that step, once `startup_trials` are complete.
constexpr scheduler median(std::size_t startup_trials = 5, std::int64_t first_step = 0) noexcept {
    return {scheduler::method::median, 0, first_step, startup_trials, {}};
}
/// Population-based training. After each generation, the worst trials continue from the state and the perturbed parameters of the best.
constexpr scheduler pbt(pbt_options population = {}) noexcept { return {scheduler::method::pbt, 0, 0, 0, population}; }

/// A value for a parameter: `{"rate", 0.01}` or `{"optimizer", "adam"}`.
struct setting {
    /// Sets a number.
    template <class Number>
        requires std::is_arithmetic_v<Number>
    setting(std::string parameter, Number number) : name(std::move(parameter)), value(static_cast<double>(number)) {}
    /// Sets a choice among strings.
    setting(std::string parameter, std::string text) : name(std::move(parameter)), value(std::move(text)) {}

    std::string name;                         ///< The name of the parameter.
    std::variant<double, std::string> value;  ///< Its value.
};
/// Values for some or all parameters of one trial.
using configuration = std::vector<setting>;

/// Acts as a pointer to a list of configurations, and never dangles: it refers to a copy that is kept, once for each distinct list, until
/// the process ends.
class configuration_list {
public:
    constexpr configuration_list() noexcept = default;
    /// Copies the list as it is now. Throws errc::overloaded beyond the limit `option_bytes_max`. @{
    configuration_list(const std::vector<configuration>& list);
    constexpr configuration_list(const std::vector<configuration>* list)
        : m_list(list != nullptr ? configuration_list(*list).m_list : list) {}
    /// @}

    /// Return the copy, or null. @{
    constexpr operator const std::vector<configuration>*() const noexcept { return m_list; }
    constexpr const std::vector<configuration>* operator->() const noexcept { return m_list; }
    /// @}

private:
    const std::vector<configuration>* m_list = nullptr;
};

/// Options of `tune::run`.
struct options {
    /// Number of trials, including those of earlier runs, and pruned and failed ones. Zero: all of a grid, and otherwise 100.
    std::size_t trials = 0;
    std::size_t concurrency = 0;           ///< Maximum number of concurrent trials. Zero: as many as the peers have resources for.
    std::uint64_t seed = 0;                ///< With the trial number, the source of all randomness.
    objective_list objectives = minimize;  ///< The direction of each value that a trial returns.
    /// What a trial, or each rank of a team, holds while it runs; see call_options. @{
    double gpus = 0;
    double cores = 1;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    std::size_t ranks = 1;      ///< Peers per trial, for a function that takes a `team&`.
    sampler sample = tpe();     ///< Chooses the parameters.
    scheduler prune{};          ///< Stops or redirects trials. By default all run to their end.
    duration timeout{};         ///< A trial fails if one attempt takes longer. Zero: no limit.
    std::uint32_t retries = 3;  ///< How often a trial restarts from its last commit after losing its process.
    bool use_main = false;      ///< Run trials on this peer even if there are workers. A crash there ends the program.
    option_text study{};        ///< The SQLite file to create, or to `resume`. Empty: the study is kept in memory.
    option_text checkpoints{};  ///< A directory or `s3://bucket/prefix` that all peers reach. Empty: this peer stores the states.
    option_text report{};       ///< An HTML file to write at the end.
    bool quiet = false;         ///< Do not show the live table.
    progress_style style = progress_style::automatic;  ///< Whether the table is redrawn in place.
    std::FILE* output = nullptr;                       ///< Receives the table. Null: standard error.
    /// The first new trials get these values, unless an earlier trial had them. The sampler chooses the parameters that they leave out.
    configuration_list enqueue{};
    /// A trial that throws, crashes, returns NaN or times out restarts from its last commit, until it has restarted this often. That
    /// includes the failed trials of earlier runs.
    std::uint32_t retry_failed = 0;
    /// No new trial starts after this time from the start of the run. Those that have started finish. Zero: no limit.
    duration time_limit{};
    /// Whether a resumed study runs earlier trials again, under their own numbers, to find parameters that were appended or removed. Most
    /// run until their first report.
    bool find_appended = false;
    /// Whether it runs all complete ones to their end, to also find a parameter that follows a report for only some values.
    bool find_appended_late = false;
    /// The study stops when this many trials have failed, all in the same way, and none has got further. Zero: it only warns, after five.
    std::uint32_t max_initial_failures = 0;
    /// Whether to continue `study` if it already has trials. Otherwise it is refused, unless the job that ran it has restarted.
    bool resume = false;
    /// Whether a resumed study may have another command or script. The earlier results still count, and unfinished trials start over.
    bool accept_changes = false;
};

}  // namespace covey::tune
