// One job, put together from the reports on its processes and the samples of its mesh. It does no I/O and reads no clock.
#pragma once

#include <peerd/jobs/cost.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/observe/picture.hpp>

#include <covey/call/demand.hpp>

#include <map>
#include <string>
#include <vector>

namespace peerd {

struct mesh_sample;

/// The reports on one job, by their source.
using job_parts = std::map<std::string, job_report>;
/// Returns false if there is no report.
bool has_ended(const job_parts& parts);

/// Turns the CPU times of processes into rates.
class cpu_meters {
public:
    /// Returns the cores in use over the last seconds, or nothing after the first measurement.
    std::optional<double> update(const std::string& process, const process_usage& now);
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

    job_picture(const std::string& id, time_point now) : m_id(id), m_mesh(id, {}, now) {}

    void see_processes(job_parts parts, time_point now);
    /// Nobody reports on it any more. `has_exited`: it is known to have ended.
    void see_no_processes(bool has_exited, time_point now);
    /// After `see_processes`: it waits for its next start.
    void see_queued(const std::string& why, const covey::demand& peers, time_point now);
    void see_usage(const job_usage& used) { m_usage = used; }
    void see_mesh(const mesh_sample& sample, time_point now);
    void see_no_mesh(std::string why, time_point now) { m_mesh.see_nothing(std::move(why), now); }

    bool is_running() const noexcept { return m_state == "running"; }
    const std::string& id() const noexcept { return m_id; }
    const picture& mesh() const noexcept { return m_mesh; }
    /// `log_refusal`: why the log is not shown; empty to show it if the daemons sent it.
    nlohmann::json state(time_point now, std::int64_t wall_ms, const std::string& log_refusal) const;
    void add_metrics(exposition& out) const;

private:
    /// Returns the report that began first, or an empty one.
    const job_report& first_part() const;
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
    std::map<std::string, measured_use> m_use;  // by peer name
    covey::metrics::snapshot m_queued_demand;
    std::optional<job_usage> m_usage;  // of a submitted job
};

/// Returns the text for Prometheus. `mesh` may be null.
std::string metrics_text(const picture* mesh, const std::vector<const job_picture*>& jobs);

}  // namespace peerd
