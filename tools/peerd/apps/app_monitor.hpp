// Shows a process of an app to observers, as the job "app:NAME".
#pragma once

#include <peerd/launch/process.hpp>

#include <memory>
#include <string>
#include <string_view>

namespace peerd {

class job_monitor;

/// No job's id begins with it.
inline constexpr std::string_view app_job_prefix = "app:";

struct app_description {
    std::string name, program, by;
};

/// For one thread. The reports on the latest processes outlive their monitors.
class app_monitor {
public:
    /// Changes `what`, so that a covey program reports the address of its mesh. `key`: of that mesh. Throws std::system_error.
    app_monitor(const app_description& app, program& what, std::string key);
    ~app_monitor();
    app_monitor(const app_monitor&) = delete;
    app_monitor& operator=(const app_monitor&) = delete;

    void on_start(int pid);
    /// Takes the address if the program has reported it. It does not block.
    void read_address();
    void on_output(bool is_error, std::string_view bytes);
    /// `failure`: empty if it ended on purpose. Every role can read it, so it must not quote output.
    void on_end(const std::string& failure);

private:
    pipe_ends m_ready = make_pipe();  // its reader stays open, because a late writer would get SIGPIPE
    bool m_has_read = false;
    std::shared_ptr<job_monitor> m_monitor;
};

}  // namespace peerd
