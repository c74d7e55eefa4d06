// One job, put together from the reports on its processes and the samples of its mesh. It does no I/O and reads no clock.
#pragma once

#include <peerd/jobs/cost.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/observe/picture.hpp>

#include <covey/call/demand.hpp>

#include <deque>
#include <map>
#include <string>
#include <vector>

namespace peerd {

struct mesh_sample;

/// The reports on one job, by their source.
using job_parts = std::map<std::string, job_report>;
/// Returns false if there is no report.
bool has_ended(const job_parts& parts);

/// The progress of an array.
struct task_counts {
    std::uint64_t total = 0, succeeded = 0, failed = 0, running = 0;
};

/// Turns the CPU times of processes into rates.
class cpu_meters {
public:
    /// Returns the cores in use over the last seconds, or nothing after the first measurement.
    std::optional<double> update(const std::string& process, const process_usage& now);
    /// The same for a job's process. A batch has its mean from the first measurement, unless it has only just started.
    std::optional<double> update(const job_report& job, const peer_report& process);
    /// Forgets the processes that were not updated since the last call.
    void forget_unused();

private:
    struct meter {
        process_usage start;
        std::optional<double> cores;
        bool is_used = true;
    };
    std::map<std::string, meter> m_meters;
};

class job_picture {
public:
    using time_point = picture::time_point;
    static constexpr std::size_t max_log_lines = 200;
    static constexpr std::size_t max_failures = 40;
    static constexpr const char* role_refusal = "reading logs needs a certificate for the role deploy";

    job_picture(const std::string& id, time_point now) : m_id(id), m_mesh(id, {}, now) {}

    /// `has_mesh`: a covey peer of it can be asked. Other programs have only processes.
    void see_processes(job_parts parts, bool has_mesh, time_point now);
    /// Nobody reports on it any more. `has_exited`: it is known to have ended.
    void see_no_processes(bool has_exited, time_point now);
    /// After `see_processes`: it waits for its next start.
    void see_queued(const std::string& why, time_point now);
    /// `peers`: the processes or tasks that more capacity would start.
    void see_demand(const std::optional<covey::demand>& peers);
    void see_tasks(const task_counts& tasks) { m_tasks = tasks; }
    void see_usage(const job_usage& used) { m_usage = used; }
    void see_mesh(const mesh_sample& sample, time_point now);
    void see_no_mesh(std::string why, time_point now) { m_mesh.see_nothing(std::move(why), now); }

    bool is_running() const noexcept { return m_state == "running"; }
    const std::string& state_name() const noexcept { return m_state; }
    /// Returns the report that began first, or an empty one.
    const job_report& first_part() const;
    /// Returns the latest end of its processes.
    std::int64_t ended_ms() const;
    const std::string& id() const noexcept { return m_id; }
    const picture& mesh() const noexcept { return m_mesh; }
    /// `log_refusal`: why the log is not shown; empty to show it if the daemons sent it.
    nlohmann::json state(time_point now, std::int64_t wall_ms, const std::string& log_refusal) const;
    void add_metrics(exposition& out) const;

private:
    /// Of all its processes.
    struct total_use {
        std::optional<double> cores;
        std::uint64_t resident_bytes = 0, object_bytes = 0;
    };

    total_use total() const;
    void measure_array(time_point now);
    void add_process_metrics(exposition& out) const;
    nlohmann::json processes_json() const;
    std::uint64_t failure_count() const;
    nlohmann::json failures_json(bool with_details) const;
    nlohmann::json log_json() const;

    const std::string m_id;
    std::string m_state = "running";
    picture m_mesh;
    job_parts m_parts;
    std::map<std::string, std::uint64_t> m_failure_counts;  // by source, including those that are gone
    std::uint64_t m_failures_at_sample = 0;
    cpu_meters m_meters;
    std::map<std::string, measured_use> m_use;                      // by peer name
    std::vector<std::pair<std::string, measured_use>> m_processes;  // the replicas of an app have the same names
    bool m_has_mesh = false, m_is_array = false;
    std::optional<task_counts> m_tasks;
    std::deque<total_use> m_array_use;  // the latest, because its processes come and go
    double m_task_cores = 0;            // the mean of the batches that were measured last
    double m_array_cpu_seconds = 0;
    time_point m_array_measured{};
    covey::metrics::snapshot m_queued_demand;
    std::optional<job_usage> m_usage;  // of a submitted job
};

/// Returns the text for Prometheus. `mesh` may be null.
std::string metrics_text(const picture* mesh, const std::vector<const job_picture*>& jobs);

}  // namespace peerd
