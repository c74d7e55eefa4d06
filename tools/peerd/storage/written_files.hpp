// Finds the results of a job's start in its workspace, once its processes have ended.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/jobs/job_settings.hpp>
#include <peerd/volumes/folder_tracker.hpp>

#include <map>
#include <string>
#include <vector>

namespace peerd {

/// Those of one task, or of a job that is no array.
struct task_results {
    volumes::local_changes files;  ///< by their paths in the working directory
    std::string gap;               ///< not empty: why they are not all that --output has asked for
};

/// `files`: by their paths. A folder that was sent is not among them, although its files may be.
template <class Entry, class Order>
bool has_output(const std::map<std::string, Entry, Order>& files, const std::string& path) {
    const auto next = files.lower_bound(path + "/");
    return path == "." || files.contains(path) || (next != files.end() && next->first.starts_with(path + "/"));
}

/// Its functions block, and throw std::runtime_error.
class written_files {
public:
    written_files(const workspace& folder, const job_settings& settings);

    /// Adds the outputs that a batch's shell has moved out of the working directory.
    void add_moved_outputs();
    /// Adds what is in the working directory. Without --output, or if one is missing, that is all that was written there.
    void add_working_directory(std::uint32_t task);
    /// Sets `gap` for a task whose files have all been added.
    void check(std::uint32_t task);
    /// Puts the files into a new folder; `by_task`: each task's into one with its number.
    void keep_in(const std::string& target, bool by_task) const;

    std::map<std::uint32_t, task_results>& tasks() noexcept { return m_tasks; }

private:
    volumes::local_changes list(const std::string& folder, const std::function<bool(const std::string&)>& wants);
    void add(std::uint32_t task, const std::string& path, volumes::local_change change);

    const workspace& m_folder;
    const job_settings& m_settings;
    const covey::util::descriptor m_top;
    std::vector<covey::util::descriptor> m_listed;  // the sources of the changes lead through these
    std::map<std::uint32_t, task_results> m_tasks;
};

}  // namespace peerd
