// Polls a mesh and its jobs every second, and keeps the results as text.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/observe/cluster_readers.hpp>
#include <peerd/observe/job_sources.hpp>

#include <algorithm>
#include <chrono>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

namespace peerd {

/// Repeats a blocking read on a thread of its own, and keeps the latest result. For one thread at a time. Its destructor waits for the read.
template <class Result>
class periodic_read {
public:
    using clock = std::chrono::steady_clock;

    /// A slow read is repeated less often, so that it takes at most a fifth of the time, but after half a minute at the latest.
    periodic_read(Result initial, clock::duration min_interval) : m_latest(std::move(initial)), m_min_interval(min_interval) {}

    bool is_due() const { return !m_pending.valid() && clock::now() >= m_next; }
    /// Call it only if a read `is_due`.
    void start(std::function<Result()> read) {
        m_begun = clock::now();
        m_pending = std::async(std::launch::async, [this, read = std::move(read)] {
            Result result = read();
            m_took = clock::now() - m_begun;
            return result;
        });
    }
    /// Takes the result if it arrives by then. After a failure the last result stays.
    void collect(clock::time_point deadline) {
        if (!m_pending.valid() || m_pending.wait_until(deadline) != std::future_status::ready) return;
        m_next = m_begun + m_min_interval;
        try {
            m_latest = m_pending.get();
            m_failure.clear();
            m_next = std::max(m_next, m_begun + m_took + std::min<clock::duration>(4 * m_took, std::chrono::seconds(30)));
        } catch (const std::exception& e) {
            m_failure = words_of(e);
        }
    }

    const Result& latest() const noexcept { return m_latest; }
    /// Returns why the last read has failed, or an empty text.
    const std::string& failure() const noexcept { return m_failure; }

private:
    Result m_latest;
    std::string m_failure;
    const clock::duration m_min_interval;
    clock::time_point m_begun{}, m_next{};
    clock::duration m_took{};
    std::future<Result> m_pending;
};

/// Thread-safe. More readers add no load to the mesh. When nobody answers, the state says why, and it keeps trying.
class watch {
public:
    static constexpr std::size_t max_jobs = 100, max_opened_jobs = 8;

    /// Throws nothing for a mesh that is not there. `log_refusal`: see job_picture::state.
    /// `with_details`: it also reads steps, schedules, apps, faults and the messages of failed calls, and on request volumes and stored logs.
    explicit watch(const view_options& options, std::string log_refusal = {}, bool with_details = false);
    ~watch();
    watch(const watch&) = delete;
    watch& operator=(const watch&) = delete;

    using text = std::shared_ptr<const std::string>;
    /// Returns picture::state as JSON, with each job_picture::state in "jobs".
    text state() const;
    text metrics() const;
    /// Returns job_table::select as JSON.
    std::string jobs(const job_query& query) const;
    /// These two return what is known as JSON, and keep it up to date for some seconds. @{
    std::string open_job(const std::string& id, std::optional<std::uint32_t> task);
    text open_volumes();
    /// @}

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
    void start_reads(const std::vector<covey::member>& daemons);
    std::set<std::string> opened_jobs();
    nlohmann::json state_of(const followed_job& job, time_point now, std::int64_t wall_ms) const;
    void add_services(nlohmann::json& state) const;
    nlohmann::json volumes_json() const;
    job_table table() const;
    void publish();

    const view_options m_options;
    const std::string m_log_refusal;
    const bool m_has_details;
    const caller m_viewer;
    picture m_picture;
    mesh_reader m_reader;
    bool m_has_mesh = true;  // false: only local jobs are shown
    bool m_was_reached = false;
    cpu_meters m_meters;
    std::map<std::string, followed_job> m_jobs;
    std::size_t m_jobs_left_out = 0;
    call_failures m_failures;
    bool m_has_records = false;  // a daemon that keeps them answers
    records_reader m_records_reader{m_has_details, m_viewer.is_user};
    service_reader m_service_reader;
    volume_reader m_volume_reader;
    periodic_read<recorded_jobs> m_records{{}, std::chrono::milliseconds(500)};
    periodic_read<nlohmann::json> m_services{nlohmann::json::object(), std::chrono::milliseconds(1500)};
    periodic_read<nlohmann::json> m_volumes{nlohmann::json::object(), std::chrono::seconds(3)};

    mutable std::mutex m_mutex;  // guards what follows, up to m_end
    text m_state, m_metrics, m_volumes_text;
    std::shared_ptr<const job_table> m_table;
    nlohmann::json m_stored_jobs;                // the steps and logs of opened jobs
    std::map<std::string, time_point> m_opened;  // until when
    time_point m_volumes_opened_until{};
    std::promise<void> m_end;
    std::thread m_thread;
};

}  // namespace peerd
