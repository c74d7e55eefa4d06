// Lets peerd's commands find the jobs that this user has started on this machine.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/process.hpp>

#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace peerd {

struct local_job {
    int pid = 0;  ///< of its `peerd run`
    mesh_options mesh;
    std::string id;
    std::string launched_at;  ///< the --address of its `peerd run`
    std::string socket;       ///< where its launcher answers with a job_report
};

/// Lists a job while it lives, by a locked file in $XDG_RUNTIME_DIR/covey or /tmp/covey-UID. The file holds no secret. A job whose file
/// cannot be written runs unlisted. A thread waits at a socket next to the file, and sends the monitor's report to whoever connects.
class local_job_file {
public:
    /// `main`: how the main process was started.
    local_job_file(const std::string& address, const program& main, const std::string& launched_at,
                   std::shared_ptr<const job_monitor> monitor);
    local_job_file(const local_job_file&) = delete;
    local_job_file& operator=(const local_job_file&) = delete;
    ~local_job_file();

private:
    void listen(std::shared_ptr<const job_monitor> monitor);

    std::string m_path;
    descriptor m_file;
    descriptor m_listener;
    std::thread m_thread;
};

/// Returns the listed jobs by pid, and removes the files of launchers that were killed.
std::vector<local_job> find_local_jobs();
/// Returns nothing if the launcher does not answer within a second.
std::optional<job_report> ask_launcher(const local_job& job);

/// Returns the value that a covey program takes for a variable: that of its flag, else the last in `environment`, else nothing.
std::string setting_of(const std::vector<std::string>& argv, const std::vector<std::string>& environment, const std::string& variable);

}  // namespace peerd
