// Holds all processes of a job still for a moment.
#pragma once

#include <peerd/hosting/job_roots.hpp>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <stdexcept>
#include <vector>

namespace peerd {

class thread_holder;

/// The job is starting or ending, so it is left alone. A later try may work.
struct job_in_transition : std::runtime_error {
    job_in_transition() : runtime_error("its processes are starting or ending") {}
};

/// The job stands still while this exists. It uses the job's cgroups, or else ptrace, neither of which a parent can notice, and SIGSTOP
/// only where both are refused. A process that somebody else has stopped, before or meanwhile, stays stopped. All functions block, and
/// throw std::runtime_error.
class job_freezer {
public:
    /// `limit`: for the whole pause.
    job_freezer(std::function<job_roots()> roots, std::chrono::seconds limit);
    job_freezer(const job_freezer&) = delete;
    job_freezer& operator=(const job_freezer&) = delete;
    ~job_freezer();

    /// Throws if the pause must end. It is cheap.
    void check_time() const;
    /// Throws unless the job has stood still so far.
    void verify() const;

private:
    struct held_process {
        pid_t pid = 0;
        bool is_signalled = false;  // with SIGSTOP
        bool is_alive = false;
    };

    void freeze_cgroups();
    void stop_processes();
    bool hold_threads(pid_t pid);
    void wait_until(const std::function<bool()>& is_done) const;
    std::vector<pid_t> unheld_members() const;
    void thaw() noexcept;

    const std::function<job_roots()> m_roots;
    const job_roots m_first;
    const std::chrono::seconds m_limit;
    const std::chrono::steady_clock::time_point m_deadline;
    std::vector<std::string> m_frozen;
    std::unique_ptr<thread_holder> m_holder;
    std::set<pid_t> m_asked_threads;
    std::vector<held_process> m_held;  // parents first
};

/// Returns the inodes of the files that the job's processes can change by writing to memory. Blocks.
std::set<std::int64_t> mapped_inodes(const job_roots& job);

}  // namespace peerd
