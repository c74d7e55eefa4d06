// The shell script that starts an interpreter on a job's hosts. It is an ordinary program, so daemons of every version run it.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace peerd {

/// With this variable a starter gives no warnings, because an earlier task of its array has on this host.
inline constexpr const char* quiet_starter_variable = "COVEY_TASK_QUIET";

/// The daemon tells a starter in this variable where the host or the job's files have its script.
inline constexpr const char* script_place_variable = "COVEY_SCRIPT_PLACE";

/// If that Python imports packages from the folder itself, as after an editable install, returns a PYTHONPATH with which a job imports
/// them from its copy of the folder. Otherwise returns an empty text. `modules` is the job's PYTHONPATH. Blocks.
std::string module_path_for_copy(const std::string& python, const std::string& folder, const std::string& modules);

/// Returns the start of a shell's command that sets those of the variables which shells drop, or an empty text.
std::string restore_variables(const std::vector<std::string>& environment);

/// Each step adds lines, in the order of the calls.
class starter_script {
public:
    /// Chooses the script that the daemon names, or else `copy`, a word for the shell. The host's own version runs at once.
    void choose_script(const std::string& copy);
    /// Puts a folder first in PATH. If it is that of a virtual environment, a host that lacks it warns.
    void prefer_folder(const std::string& folder, bool warns);
    /// Sets VIRTUAL_ENV on a host that has it.
    void name_virtual_environment(const std::string& folder);
    /// Chooses the first of these that the host has, or ends with 127. The message names `wanted`.
    void choose_interpreter(const std::vector<std::string>& candidates, const std::string& wanted);
    /// Warns unless the chosen interpreter has the version and packages of `python` on this machine. Blocks.
    void compare_python(const std::string& python);

    /// Returns the whole script, which runs `command` with its own arguments. `environment`: of the job.
    std::string finish(const std::string& command, const std::vector<std::string>& environment) const;
    /// Commands for `finish`. @{
    static constexpr const char* chosen_interpreter = "\"$covey_run\"";
    static constexpr const char* chosen_script = "\"$covey_script\"";
    /// @}
    /// Returns a word for the shell that names the copy among the bundle's libraries.
    static std::string copy_of(const std::string& script);

private:
    std::string m_lines;
};

}  // namespace peerd
