// The launcher's end of the file through which a job's processes learn of node types and drains, and report their demand.
#pragma once

#include <peerd/launch/process.hpp>

#include <covey/call/demand.hpp>

#include <chrono>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

namespace peerd {

/// Thread-safe.
class job_scaling {
public:
    /// Throws std::system_error.
    job_scaling();

    /// The entry for a child's environment.
    std::string variable() const;
    /// Returns the latest report of the main process.
    std::optional<covey::job_demand> demand();
    void set_node_types(const std::vector<covey::node_type>& types);
    /// Sets how long a worker may take to leave after SIGTERM.
    void set_drain_limit(std::chrono::milliseconds limit);

    /// For a daemon: connects the processes of a job to a new file, which it returns.
    static std::shared_ptr<job_scaling> connect(program& processes, const std::string& job, bool has_main);
    /// Returns the file of the latest job with this id whose main process runs on this daemon; null if there is none.
    static std::shared_ptr<job_scaling> of_main(const std::string& job);
    static std::vector<std::shared_ptr<job_scaling>> hosted();

private:
    const descriptor m_file;
    const std::string m_path;
    std::mutex m_mutex;                         // each slot of the file has one writer at a time
    std::optional<covey::job_demand> m_demand;  // stands in while the main process writes
};

}  // namespace peerd
