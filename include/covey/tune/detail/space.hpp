// Arithmetic on distributions and objectives that samplers, schedulers and reports share.
#pragma once

#include <covey/core/random.hpp>
#include <covey/tune/options.hpp>
#include <covey/tune/record.hpp>

#include <optional>
#include <span>

namespace covey::tune::detail {

inline constexpr double max_integer = 0x1p52;  ///< so that a double holds the size of any range exactly
inline constexpr std::size_t max_parameters = 4096;
/// By trial_state. Part of the file format.
inline constexpr std::array<std::string_view, 6> state_names{"waiting", "running", "paused", "complete", "pruned", "failed"};

/// The error of a trial that has run out of time. A stored format: a study knows such trials only by this text, so never change it.
inline constexpr const char* timeout_error_text = "it exceeded its timeout";
/// How the error of a trial begins that lost its process.
inline constexpr std::string_view signal_prefix = "signal ", no_retries_prefix = "no retries left after ";
/// Returns true if running the trial again might end a process.
inline bool has_ended_process(const trial_record& trial) noexcept {
    return trial.error.starts_with(signal_prefix) || trial.error.starts_with(no_retries_prefix);
}

/// Throws errc::bad_argument for an empty name, or a range that is empty or not finite.
void check_parameter(std::string_view name, const distribution& range);
/// Throws errc::bad_argument.
void check_options(const options& how);

inline bool is_discrete(const distribution& range) noexcept { return range.kind >= distribution::type::integer; }
inline bool is_logarithmic(const distribution& range) noexcept {
    return range.kind == distribution::type::log_uniform || range.kind == distribution::type::log_integer;
}
/// Returns true if the trial has values, and all are finite.
bool has_result(const trial_record& trial) noexcept;
/// Returns `options::trials`, or its default.
inline std::size_t trial_limit(const options& how) noexcept {
    if (how.trials != 0) return how.trials;
    return how.sample.kind == sampler::method::grid ? SIZE_MAX : 100;
}
inline bool is_finished(trial_state state) noexcept { return state >= trial_state::complete; }
/// Returns the value such that lower is better.
inline double as_loss(double value, direction goal) noexcept { return goal == maximize ? -value : value; }

/// Returns the number of values, or 0 for a continuum. `points` above 0 turns a continuum into a grid.
std::uint64_t size_of(const distribution& range, std::size_t points) noexcept;
/// Convert between a value and its position in [0, 1]. A discrete value lies in the middle of its interval. @{
double to_unit(const distribution& range, double value) noexcept;
double from_unit(const distribution& range, double unit) noexcept;
/// @}
/// Convert between a value and its index below `size_of`. @{
std::uint64_t to_index(const distribution& range, std::uint64_t size, double value) noexcept;
double from_index(const distribution& range, std::uint64_t size, std::uint64_t index) noexcept;
/// @}

/// Returns the value that stands for the same number or text in another range, if that range has it.
std::optional<double> value_in(const parameter& given, const distribution& range);
/// The same as an index below `size_of`. A value between the points of a grid has none.
std::optional<std::uint64_t> index_in(const parameter& given, const distribution& range, std::uint64_t size);

/// Hashes a name, a kind and any alternatives, but not the ends of a range.
std::uint64_t identity_of(std::string_view name, const distribution& range) noexcept;
/// Returns the generator for one decision about one trial.
inline random_source random_for(std::uint64_t seed, std::size_t trial, std::uint64_t purpose) noexcept {
    return random_source(hash_combine(hash_combine(mix64(seed), trial), purpose));
}

/// Returns true if the losses `a` are nowhere higher than `b`, and somewhere lower.
bool dominates(std::span<const double> a, std::span<const double> b) noexcept;

/// Returns the number that is the whole text.
std::optional<double> parse_number(std::string_view text);
/// Returns the shortest text that reads back as the same number, or with `digits` above 0, at most that many significant digits.
std::string format_number(double value, int digits = 0);
/// Returns the shortest text that Python, JSON and YAML 1.1 all read as this real number, such as "1.0" or "1.0e-05".
std::string format_real(double value);
/// As parameter::text, but with `format_real` for a real range.
std::string typed_text(const parameter& shown);
/// As parameter::text, but with four significant digits for a real range.
std::string short_text(const parameter& shown);
/// Returns the names of all parameters, in the order of their first use.
std::vector<std::string> parameter_names(std::span<const trial_record> trials);

}  // namespace covey::tune::detail
