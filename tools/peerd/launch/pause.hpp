// Pauses of a job: a stopped main process, and Ctrl-Z.
#pragma once

#include <peerd/launch/process.hpp>

#include <covey/core/detail/pause_file.hpp>

namespace peerd {

/// Owns the pause file of a job's processes on this host. Throws std::system_error.
class job_pause {
public:
    job_pause();

    const std::string& path() const noexcept { return m_path; }
    /// The entry for a child's environment.
    std::string variable() const { return "COVEY_PAUSE_FILE=" + m_path; }
    void set_paused(bool paused) const noexcept { covey::detail::pause_file(m_path).set_paused(paused); }
    int file() const noexcept { return m_file.get(); }

private:
    descriptor m_file;
    std::string m_path;
};

/// Stops this process after SIGTSTP, and returns when it runs again. SIGTSTP and SIGCONT must be blocked in all threads.
void suspend_launcher(bool from_terminal);

/// True if the process or a descendant is stopped, such as a program under a debugger.
bool has_stopped_process(pid_t root);

}  // namespace peerd
