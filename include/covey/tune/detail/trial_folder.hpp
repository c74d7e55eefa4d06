// The folder in which a trial's command runs.
#pragma once

#include <covey/tune/detail/space.hpp>
#include <covey/util/files.hpp>

#include <filesystem>
#include <map>

namespace covey::tune::detail {

/// Has the files `trial.txt`, which says whose folder it is, `output.log`, and with checkpoints `reports.txt` and the link `best`. Its
/// methods block, and throw std::system_error. Not thread-safe.
class trial_folder {
public:
    /// Creates the folder, or continues in that of an earlier attempt. One with another identity is renamed, so that a command never
    /// resumes from the files of another trial. `pattern` names the checkpoints, or is empty.
    trial_folder(std::filesystem::path path, const std::string& identity, const std::string& pattern, direction goal);

    void log(std::string_view output);
    /// Remembers the value of a step, and deletes the checkpoints that it makes useless.
    void record(measurement report);
    /// Links the best checkpoint, and deletes the other old ones. The latest counts only if it cannot be half written.
    void keep_best(bool is_latest_whole);

private:
    std::map<std::int64_t, std::filesystem::path> list_checkpoints() const;
    util::descriptor open_to_append(const char* name) const;

    std::filesystem::path m_path;
    std::filesystem::path m_pattern;
    direction m_goal;
    util::descriptor m_log;
    std::map<std::int64_t, double> m_losses;  // by step, over all attempts
};

}  // namespace covey::tune::detail
