// The folder in which a trial's command runs.
#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/util/files.hpp>

#include <filesystem>
#include <map>

namespace covey::tune::detail {

struct attempt_identity {
    std::string trial;    ///< its study and its parameters
    std::string version;  ///< of its code, as one word; empty: unknown
    std::uint64_t run = 0;
};

/// Has the files `trial.txt`, which says whose folder it is, `.trial-version` and `output.log`. With checkpoints, it also has `reports.txt`,
/// the link `best`, and `best.txt` with the value of that. Its methods block, and throw std::system_error. Not thread-safe.
class trial_folder {
public:
    /// Creates the folder, or continues in that of an earlier attempt once that has ended. That of another trial, or one in which another
    /// version has failed, is renamed, so that the command cannot resume from it. `pattern` names the checkpoints, or is empty. `keeps_values` asks
    /// for `reports.txt` even then.
    trial_folder(std::filesystem::path path, attempt_identity identity, const std::string& pattern, direction goal,
                 bool keeps_values = false);
    trial_folder(const trial_folder&) = delete;
    trial_folder& operator=(const trial_folder&) = delete;
    ~trial_folder();

    /// Returns a warning about the files that the folder had, or nothing.
    const std::string& warning() const noexcept { return m_warning; }
    /// Notes that this attempt has failed.
    void mark_failed() const;
    /// Makes a file or folder visible at a relative path.
    void link_input(const std::filesystem::path& name, const std::filesystem::path& target);
    void log(std::string_view output);
    /// Remembers values of this attempt.
    void record(std::span<const measurement> samples, const step_evidence& evidence);
    /// Returns the best among the first values of the steps. An attempt replaces the steps from its first one on.
    std::optional<double> best_value() const;
    /// Returns the value of the last step of the latest attempt that has any, unless that step has several.
    std::optional<double> last_value() const;
    /// Returns true if this is the value of a step.
    bool has_value(double value) const;
    /// Returns true if `reports.txt` has an earlier attempt.
    bool is_restarted() const noexcept { return m_attempts.size() > 2; }

    struct verdict {
        std::optional<double> value;  ///< of the checkpoint that `best` leads to
        std::string doubt;
    };
    /// Links the best checkpoint, and deletes those that are certainly worse. Call it when the command has succeeded with the value
    /// `result`, or without one when it was pruned. With several objectives, none is certainly worse, and that of the result is linked.
    verdict keep_best(std::optional<double> result, bool has_one_objective);

private:
    bool may_continue_earlier();
    void append_version(const char* event) const;
    void lock_log();
    void read_history();
    void begin_attempt();
    std::vector<found_checkpoint> list_checkpoints(std::vector<std::int64_t>* changes = nullptr) const;
    verdict link_final_model(double result);
    verdict link_last_step(std::span<const found_checkpoint> found, double result);
    void link_best(const std::string& target, double value);
    std::string doubt_about_link(std::string other_doubt) const;
    void append_history(const std::string& lines) const;
    util::descriptor open_to_append(const char* name) const;

    std::filesystem::path m_path;
    attempt_identity m_identity;
    std::string m_warning;
    std::string m_pattern;
    direction m_goal;
    bool m_keeps_values;
    util::descriptor m_log;
    std::vector<attempt_losses> m_attempts;
    std::map<std::pair<std::string, std::int64_t>, std::size_t> m_writers;  // earlier attempts, by a checkpoint's path and last change
};

}  // namespace covey::tune::detail
