// Shows a process of an app to observers, as the job "app:NAME".
#pragma once

#include <peerd/jobs/job_record.hpp>
#include <peerd/launch/process.hpp>

#include <memory>
#include <string>
#include <string_view>

namespace peerd {

class job_monitor;

struct app_description {
    std::string name, program, by;
};

/// For one thread. The reports on the latest processes outlive their monitors.
class app_monitor {
public:
    /// Changes `what`, to name its peer. `key`: of its mesh.
    app_monitor(const app_description& app, program& what, const std::string& key);
    ~app_monitor();
    app_monitor(const app_monitor&) = delete;
    app_monitor& operator=(const app_monitor&) = delete;

    void on_start(int pid);
    void set_address(const std::string& address);
    void on_output(bool is_error, std::string_view bytes);
    /// Every role can read `failure`, so it must not quote output.
    void on_end(const std::string& failure);

private:
    std::shared_ptr<job_monitor> m_monitor;
};

}  // namespace peerd
