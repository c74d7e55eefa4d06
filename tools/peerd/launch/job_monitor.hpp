// Records what observers may ask about the processes that this one runs for a job.
#pragma once

#include <peerd/launch/happening.hpp>
#include <peerd/launch/job_report.hpp>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

class process_table;

/// "ann@laptop", for people who look who does what.
std::string own_name();

/// Thread-safe. It only stores; processes are measured when somebody asks for a report.
class job_monitor {
public:
    static constexpr std::size_t max_log_lines = 100;
    static constexpr std::size_t max_line_bytes = 500;
    static constexpr std::size_t max_failures = 20;

    /// How to join the job's own mesh.
    struct mesh_access {
        std::string address, cluster, key;
    };

    /// For a daemon. `hosted` lists the monitor as long as it lives.
    static std::shared_ptr<job_monitor> for_host(const std::string& job, const std::vector<std::string>& argv,
                                                 const std::vector<std::string>& environment, const std::string& key,
                                                 const std::string& by);
    /// For `peerd run`. `cluster`: "run-" and the digits that begin with the job's id.
    static std::shared_ptr<job_monitor> for_launcher(const std::string& cluster, const std::string& program);
    /// Returns the monitors made by `for_host`, oldest first.
    static std::vector<std::shared_ptr<job_monitor>> hosted();

    job_monitor(std::string job, const std::string& program, std::string by);

    const std::string& job() const noexcept { return m_job; }

    void record(const happening& what);
    /// The job was asked to end, so exits are no failures any more.
    void on_stop();
    /// No process runs or will run. Forgets the key.
    void finish();

    /// Returns nothing once the job has ended here, or if the address or the key is unknown.
    std::optional<mesh_access> access() const;
    job_report report(const process_table& processes) const;

private:
    void add_output(std::uint32_t number, bool is_error, std::string_view bytes);
    void add_failure(std::uint32_t number, std::string summary, std::string details);
    bool can_inspect() const { return !m_access.address.empty() && !m_access.key.empty(); }

    const std::string m_job;
    mutable std::mutex m_mutex;
    job_report m_report;  // the fields that are not kept below
    mesh_access m_access;
    bool m_is_stopping = false;
    std::map<std::uint32_t, int> m_pids;
    std::deque<peer_failure> m_failures;
    std::deque<log_line> m_log;
    std::map<std::pair<std::uint32_t, bool>, std::string> m_partial_lines;
};

}  // namespace peerd
