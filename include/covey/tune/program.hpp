// program: tunes a command, such as a training script, that prints or logs its metrics.
#pragma once

#include <covey/process/command.hpp>
#include <covey/tune/detail/metric_rules.hpp>
#include <covey/tune/results.hpp>
#include <covey/tune/trial.hpp>

#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::tune {

namespace detail {

struct program_flag {
    std::string name, on, off;
};

struct program_spec {
    command what{};
    std::vector<parameter> space{};  // without values
    std::vector<program_flag> flags{};
    std::vector<std::string> real_choices{};  ///< the names of those whose alternatives are floating-point numbers
    std::vector<std::string> metrics{};
    std::string step{};
    std::string metrics_file{};
    metric_rules rules{};
    std::string folder{};
    std::vector<std::string> inputs{};
    std::string checkpoints{};
    std::uint32_t kept_checkpoints = 0;  ///< 0: all
    bool takes_best_checkpoint = false;
    /// The command reads a preamble, prints marked lines, and after each report reads '1' to go on or '0' to end. See metric_reader.
    /// After its trial, it may wait for another; see idle_commands.
    bool has_dialog = false;
};

/// What only the study's peer needs.
struct program_context {
    std::shared_ptr<const std::string> preamble{};
    std::string function{};  ///< with a dialog, this stands for the command in the study's version
    std::string types{};     ///< see `revision`
    bool accepts_metrics = false;
};

}  // namespace detail

/// A command, its search space and the metrics that it prints:
/// `program("python3", "train.py", "--rate={rate}").log_uniform("rate", 1e-4, 1).metric("loss")`. Each setter returns a changed copy.
///
/// In the command's arguments, variables, directory and input, `{NAME}` stands for a parameter, `{trial}` for the trial's number, `{seed}`
/// for its seed below 2^31, `{folder}` for its folder, and `{origin}` for the working directory of the study. Other braces stay as they
/// are. Unless it has a directory, the command runs in its folder, which has copies of the working directory's files meanwhile.
class program {
public:
    /// Takes a command with any settings. Its standard output and standard error are always read.
    explicit program(command what) : m_spec{std::move(what)} {}
    /// Takes the program and its arguments.
    template <command_argument... Arguments>
    explicit program(const Arguments&... arguments) : program(command(arguments...)) {}

    /// Add a parameter, as the methods of `trial` do. They throw errc::bad_argument for an invalid range or a name that is taken. @{
    [[nodiscard]] program uniform(std::string name, double low, double high, double step = 0) const;
    [[nodiscard]] program log_uniform(std::string name, double low, double high) const;
    [[nodiscard]] program integer(std::string name, std::int64_t low, std::int64_t high) const;
    [[nodiscard]] program log_integer(std::string name, std::int64_t low, std::int64_t high) const;
    template <choosable... Ts>
        requires(sizeof...(Ts) != 0)
    [[nodiscard]] program choice(std::string name, const Ts&... alternatives) const {
        return with_choice(std::move(name), {describe(alternatives)...}, (std::is_floating_point_v<Ts> && ...));
    }
    template <choosable T>
    [[nodiscard]] program choice(std::string name, const std::vector<T>& alternatives) const {
        std::vector<alternative> offered;
        offered.reserve(alternatives.size());
        for (const T& each : alternatives) offered.push_back(describe(each));
        return with_choice(std::move(name), std::move(offered), std::is_floating_point_v<T>);
    }
    /// @}

    /// Adds a choice between "off" and "on". `{NAME}` stands for one of the two texts, and is left out where it is a whole argument and that
    /// text is empty: `flag("augment", "--augment")`.
    [[nodiscard]] program flag(std::string name, std::string on, std::string off = {}) const;

    /// Adds an objective: the number after this name in a line such as `loss=0.3`, `loss: 0.3`, `loss 0.3` or `{"loss": 0.3}`. A trial
    /// gives one value, or one for each step. The last step's is the result, and those of the first objective are the trial's reports.
    [[nodiscard]] program metric(std::string name) const;
    /// Names the number that counts progress, such as "epoch". It must be on the line of a metric, or on an earlier one.
    [[nodiscard]] program step(std::string name) const;
    /// Reads the metrics or the step that it names only from text of this form, such as "val loss {loss}". `*` stands for any text.
    [[nodiscard]] program pattern(std::string form) const;
    /// Reads the metrics and the step from files in the trial's folder instead of the output: TensorBoard's events, CSV, JSON or JSON lines.
    /// `*` stands for any part of a name.
    [[nodiscard]] program metrics_file(std::string pattern) const;
    /// Lets all trials share a file or folder of the study's working directory, which is then linked instead of copied.
    [[nodiscard]] program input(std::string path) const;
    /// Sets the directory in which trial N has the folder `study-ID/trial-N`. It is STUDY.trials by default, or without a study file `trials`.
    [[nodiscard]] program folder(std::string path) const;
    /// Names the files or folders in which the command saves each step, such as "model-{step}.pt", which needs `step`. The pattern may have
    /// `*`, and `{step+1}` or `{step-1}`; without a step, it names the only model. When the trial ends, the link `trial-N.best` beside its
    /// folder leads to the one with the best report. See `result_of_best`.
    [[nodiscard]] program checkpoints(std::string pattern) const;
    /// Deletes all but this many of each trial's best checkpoints when it ends. Needs `checkpoints` with a step, and one objective.
    [[nodiscard]] program keep_checkpoints(std::uint32_t count) const;
    /// Makes the value of the best checkpoint the trial's result, also if it is pruned. That is the default with `checkpoints` and one
    /// objective, both of which it needs.
    [[nodiscard]] program result_of_best() const;
    /// Makes the value of the best step the trial's result, unless its checkpoints have steps. Needs one objective. @{
    [[nodiscard]] program result_of_best_step() const;
    /// The same for the last step. With either, and without `step`, each value is the next step.
    [[nodiscard]] program result_of_last_step() const;
    /// @}
    /// Counts only the rows, objects or lines in which `name` has this value: `select("phase", "val")`. With an empty name, the value may
    /// be any cell, member or whole word. All selections must hold.
    [[nodiscard]] program select(std::string name, std::string value) const;
    /// Makes one value of those that a step has, such as one for each fold or rank. With their `count`, a step is reported as soon as it
    /// has all. Without `step`, each `count` values are one step, or else all are.
    [[nodiscard]] program combine(combination how, std::uint32_t count = 0) const;
    /// Says that the metrics mean the same as those of the study's earlier runs. Otherwise other metrics are refused.
    [[nodiscard]] program same_metrics() const;

    /// For the library. @{
    const detail::program_spec& spec() const noexcept { return m_spec; }
    detail::program_spec& edit_spec() noexcept { return m_spec; }
    const detail::program_context& study_context() const noexcept { return m_context; }
    detail::program_context& edit_study_context() noexcept { return m_context; }
    program with_parameter(std::string name, distribution range) const;
    /// @}

private:
    template <class T>
    static alternative describe(const T& value) {
        if constexpr (std::is_arithmetic_v<T>) {
            return detail::alternative_of(static_cast<double>(value));
        } else {
            return detail::alternative_of(std::string(std::string_view(value)));
        }
    }
    program with_choice(std::string name, std::vector<alternative> offered, bool is_real) const;

    detail::program_spec m_spec;
    detail::program_context m_context{};
};

/// Runs a study whose trials run the command, and see only the GPUs that they hold. A command is stopped when its trial is pruned, times
/// out or is cancelled. A trial fails if its command does, or prints no metric. Throws as the other `run` does, and study_error if the
/// command cannot be started, or it is unclear which of its values count. Does not support `pbt` or `ranks`.
task<results> run(const options& how, const program& what);

}  // namespace covey::tune
