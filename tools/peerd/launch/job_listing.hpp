// Lets peerd's commands find the jobs that this user has started on this machine.
#pragma once

#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/process.hpp>

#include <memory>
#include <string>
#include <thread>
#include <vector>

namespace peerd {

/// Lists a job while it lives, by a locked file in $XDG_RUNTIME_DIR/covey or /tmp/covey-UID. The file holds no secret. A job whose file
/// cannot be written runs unlisted. A thread waits at a socket next to the file, and sends the monitor's report to whoever connects.
class job_listing {
public:
    /// `main`: how the main process was started.
    job_listing(const std::string& address, const program& main, const std::string& launched_at,
                std::shared_ptr<const job_monitor> monitor);
    job_listing(const job_listing&) = delete;
    job_listing& operator=(const job_listing&) = delete;
    ~job_listing();

private:
    void listen(std::shared_ptr<const job_monitor> monitor);

    std::string m_path;
    descriptor m_file;
    descriptor m_listener;
    std::thread m_thread;
};

/// Returns the directory of the listings if this user cannot have it alone, so that no job is listed; otherwise an empty path.
std::string unusable_listing_directory();
/// Returns the files of the listed jobs, and removes those of launchers that were killed.
std::vector<std::string> find_job_listings();
/// Returns a socket to the launcher of a listed job, whose operations time out after a second; empty on failure.
descriptor connect_to_launcher(const std::string& listing);

/// Returns the value that a covey program takes for a variable: that of its flag, else the last in `environment`, else nothing.
std::string setting_of(const std::vector<std::string>& argv, const std::vector<std::string>& environment, const std::string& variable);

}  // namespace peerd
