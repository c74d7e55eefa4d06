// What a study knows about a trial. All types are serializable.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace covey::tune {

/// One alternative of a choice.
struct alternative {
    std::string text;        ///< The string, or the number as text.
    bool is_number = false;  ///< Whether `number` is valid.
    double number = 0;       ///< The number.

    /// Compares all fields.
    friend bool operator==(const alternative&, const alternative&) = default;
};

/// The values that a parameter can have.
struct distribution {
    /// The functions of `trial` that ask for a parameter.
    enum class type : std::uint8_t { uniform, log_uniform, integer, choice, log_integer };
    type kind = type::uniform;                ///< Which one was called.
    double low = 0;                           ///< The lowest value, or 0 for a choice.
    double high = 0;                          ///< The highest value, or the last index of a choice.
    std::vector<alternative> alternatives{};  ///< Those of a choice.
    double step = 0;                          ///< The distance between the values of a uniform range. Zero: a continuum.

    /// Compares all fields.
    friend bool operator==(const distribution&, const distribution&) = default;
};

/// A parameter and its value in one trial.
struct parameter {
    std::string name;    ///< Its name.
    distribution range;  ///< Its possible values.
    double value = 0;    ///< The number, or the index of the chosen alternative.

    /// Returns the value as text, with all digits.
    std::string text() const;
    /// Compares all fields.
    friend bool operator==(const parameter&, const parameter&) = default;
};

/// An intermediate value.
struct measurement {
    std::int64_t step = 0;  ///< The step that was reported.
    double value = 0;       ///< The value, possibly NaN.
};

/// In population-based training, a trial took over the state and parameters of another.
struct inheritance {
    std::int64_t step = 0;  ///< The step of that state.
    std::size_t donor = 0;  ///< The number of the other trial.
};

/// The stage of a trial. The last three are final.
enum class trial_state : std::uint8_t {
    waiting,   ///< It is about to start, or to restart.
    running,   ///< Its function is running.
    paused,    ///< It waits for the end of a generation of population-based training.
    complete,  ///< It returned its values.
    pruned,    ///< It was stopped early.
    failed,    ///< It threw, crashed, returned NaN or infinity, timed out or used up its retries.
};

/// Returns the name of the enumerator.
std::string_view to_string(trial_state state) noexcept;

/// One trial. The accessors that take a name throw errc::bad_argument if the trial has no such parameter, or one of another type.
struct trial_record {
    std::size_t number = 0;                    ///< Counts from 0.
    trial_state state = trial_state::waiting;  ///< Its stage.
    std::vector<parameter> parameters{};       ///< In the order in which the trial asked for them.
    std::vector<double> values{};              ///< One per objective if the trial is complete, or was pruned and still competes.
    std::vector<measurement> reports{};        ///< Its learning curve, by increasing step.
    std::vector<inheritance> donors{};         ///< The trials that it copied.
    std::string error{};                       ///< Why it failed.
    std::uint32_t restarts = 0;                ///< How often it lost its process.
    double seconds = 0;                        ///< Its running time, over all attempts.
    std::string checkpoint{};                  ///< The storage key of its last commit, if any.
    std::string folder{};                      ///< The folder in which its command runs, if it has one.

    /// Returns the first of `values`, otherwise the last reported value, or NaN.
    double value() const noexcept;
    /// Returns a parameter, or null if the trial did not ask for it.
    const parameter* find(std::string_view name) const noexcept;
    /// Returns a numeric parameter, including a choice among numbers.
    double real(std::string_view name) const;
    /// Returns a parameter whose value is a whole number.
    std::int64_t integer(std::string_view name) const;
    /// Returns any parameter as text.
    std::string text(std::string_view name) const;
};

}  // namespace covey::tune
