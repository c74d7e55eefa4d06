// Keeps a task from finding anything of another. A batch ends with the first task that leaves a process, or a file in a private folder, so
// the next task gets new ones. The batch's shell checks that without starting a process.
#pragma once

#include <peerd/jobs/job_settings.hpp>
#include <peerd/launch/process.hpp>

namespace peerd {

/// Notes the times of all in the workspace's working directory, except its volumes. Blocks. Throws std::runtime_error.
void stamp_task_folder(const std::string& workspace, const job_settings& settings);

/// Returns shell code that defines the function `covey_is_clean`, which succeeds while a further task may start. `what`: the program, as
/// that workspace has set it up. It must adopt orphans.
std::string task_folder_check(const program& what, const std::string& workspace, const std::vector<std::string>& volume_paths);

}  // namespace peerd
