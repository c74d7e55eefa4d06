// Polls a mesh and its jobs every second, and keeps the results as text.
#pragma once

#include <peerd/observe/job_sources.hpp>
#include <peerd/observe/records_reader.hpp>

#include <chrono>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

namespace peerd {

/// Thread-safe. Reading it adds no load to the mesh. When nobody answers, the state says why, and it keeps trying.
class watch {
public:
    static constexpr std::size_t max_jobs = 100;

    /// Throws nothing for a mesh that is not there. `log_refusal`: see job_picture::state.
    /// `with_details`: it also reads steps, schedules and the messages of failed calls.
    explicit watch(const view_options& options, std::string log_refusal = {}, bool with_details = false);
    ~watch();
    watch(const watch&) = delete;
    watch& operator=(const watch&) = delete;

    using text = std::shared_ptr<const std::string>;
    /// Returns picture::state as JSON, with each job_picture::state in "jobs".
    text state() const;
    text metrics() const;

private:
    using time_point = picture::time_point;

    struct followed_job {
        followed_job(const std::string& id, const found_job& job, time_point now)
            : shown(id, now), reader(id, job), is_local(job.local.has_value()) {}
        ~followed_job() { reader.stop(); }
        followed_job(const followed_job&) = delete;
        followed_job& operator=(const followed_job&) = delete;

        job_picture shown;
        job_reader reader;
        bool is_local;
        time_point last_found{};
        call_failures failures;
        // On its own thread, so that a silent job does not delay the others.
        std::future<std::pair<mesh_sample, std::vector<failed_call>>> pending;
    };

    void run(const std::future<void>& ending);
    covey::mesh::view look_at_mesh();
    void look_at_jobs(const covey::mesh::view& seen);
    void measure_daemons(const job_census& census);
    void follow(job_census census);
    void collect_samples();
    void read_records(std::vector<covey::member> daemons);
    nlohmann::json state_of(const followed_job& job, time_point now, std::int64_t wall_ms) const;
    void publish();

    const view_options m_options;
    const std::string m_log_refusal;
    const bool m_has_details;
    picture m_picture;
    mesh_reader m_reader;
    bool m_has_mesh = true;  // false: only local jobs are shown
    bool m_was_reached = false;
    cpu_meters m_meters;
    std::map<std::string, followed_job> m_jobs;
    std::size_t m_jobs_left_out = 0;
    call_failures m_failures;
    records_reader m_records_reader{m_has_details};
    nlohmann::json m_records = nlohmann::json::object();
    std::future<nlohmann::json> m_pending_records;

    mutable std::mutex m_mutex;  // guards the texts
    text m_state, m_metrics;
    std::promise<void> m_end;
    std::thread m_thread;
};

}  // namespace peerd
