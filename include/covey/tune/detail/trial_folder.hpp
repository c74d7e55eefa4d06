// The folder in which a trial's command runs, and covey's records beside it.
#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/util/files.hpp>

namespace covey::tune::detail {

struct attempt_identity {
    std::string study;  ///< its id
    std::size_t trial = 0;
    std::string parameters;
    std::string version;  ///< of its command, as one word
    std::uint64_t run = 0;
    bool may_continue = true;  ///< in the folder of an earlier attempt
};

/// Writes nothing into the folder. Its methods block, and throw std::system_error. Not thread-safe.
class trial_folder {
public:
    /// Continues in the folder of an earlier attempt, once that has ended, if it had the same parameters and version and has not failed
    /// in an earlier run. Otherwise it creates the next one. `pattern` names the checkpoints, or is empty.
    trial_folder(const std::filesystem::path& root, attempt_identity identity, std::string pattern, direction goal);
    trial_folder(const trial_folder&) = delete;
    trial_folder& operator=(const trial_folder&) = delete;
    ~trial_folder();

    const std::filesystem::path& path() const noexcept { return m_path; }
    void log(std::string_view output);
    /// Remembers values of this attempt. With `follows`, its steps count on from those of the earlier attempts.
    void record(std::span<const measurement> samples, bool follows);
    /// Notes that this attempt has failed.
    void mark_failed() const;

    /// Returns the losses of all attempts, of which the last is this one.
    const std::vector<attempt_losses>& attempts() const noexcept { return m_attempts; }
    std::vector<found_checkpoint> list_checkpoints() const;
    /// Returns true if the checkpoint was written after the last value had come.
    bool is_newer_than_values(const found_checkpoint& saved) const;
    /// Deletes a checkpoint, unless it lies outside the folder or has the file that is `kept`.
    void remove(const found_checkpoint& useless, const found_checkpoint& kept) const;

private:
    /// Returns true if this attempt has taken the folder. `earlier` starts a history that does not exist yet.
    bool take(std::filesystem::path folder, const std::string& earlier);
    void lock_log() const;
    /// Returns false if the trial has failed in another run.
    bool read_history(std::istream& lines);
    void begin_attempt();
    void append_history(const std::string& lines) const;
    util::descriptor open_to_append(const char* suffix) const;

    attempt_identity m_identity;
    std::string m_pattern;
    direction m_goal;
    std::filesystem::path m_path;
    util::descriptor m_log;
    std::vector<attempt_losses> m_attempts;
    std::map<std::pair<std::string, std::int64_t>, std::size_t> m_writers;  // earlier attempts, by a checkpoint's path and last change
    std::int64_t m_last_earlier_step = 0;
};

}  // namespace covey::tune::detail
