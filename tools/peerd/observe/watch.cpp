#include <peerd/observe/watch.hpp>

#include <peerd/observe/local_jobs.hpp>
#include <peerd/records/record_store.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <exception>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;

constexpr auto between_looks = 1s;
constexpr auto sample_wait = 500ms;
constexpr auto missing_job_shown_for = 1min;

}  // namespace

watch::watch(const view_options& options, std::string log_refusal, bool with_details)
    : m_options(options),
      m_log_refusal(std::move(log_refusal)),
      m_has_details(with_details),
      m_picture(options.mesh.cluster, options.mesh.address, clock::now()),
      m_reader(options.mesh) {
    publish();
    m_thread = std::thread(&watch::run, this, m_end.get_future());
}

watch::~watch() {
    m_end.set_value();
    m_reader.stop();
    m_thread.join();
}

watch::text watch::state() const {
    const std::lock_guard lock(m_mutex);
    return m_state;
}

watch::text watch::metrics() const {
    const std::lock_guard lock(m_mutex);
    return m_metrics;
}

void watch::run(const std::future<void>& ending) {
    for (clock::time_point next = clock::now(); ending.wait_until(next) == std::future_status::timeout;) {
        next = clock::now() + between_looks;
        try {
            look_at_jobs(look_at_mesh());
        } catch (const std::exception& e) {
            m_picture.see_nothing(e.what(), clock::now());
        } catch (const covey::stopped&) {
            // The watch is ending.
        }
        publish();
    }
}

/// Returns an empty view if no member answers.
covey::mesh::view watch::look_at_mesh() {
    const bool is_optional = !m_options.has_address && !m_was_reached && (!m_jobs.empty() || !find_local_jobs().empty());
    m_has_mesh = !is_optional;
    if (!needs_mesh(m_options, is_optional)) return {};
    try {
        covey::mesh::view seen = m_reader.view();
        m_has_mesh = m_was_reached = true;
        m_picture.see(seen, [this](covey::peer_id id) { return m_reader.end_of(id); }, clock::now());
        publish();  // what follows takes longer if a member does not answer
        const std::vector<member_news> news = m_reader.ask_all(seen);
        for (const member_news& each : news) m_picture.hear(each);
        if (m_has_details && m_reader.client()) m_failures.ask(m_reader.client()->self(), news);
        return seen;
    } catch (const std::exception& e) {
        m_picture.see_nothing(e.what(), clock::now());
        return {};
    }
}

void watch::look_at_jobs(const covey::mesh::view& seen) {
    job_census census = find_jobs(m_options, m_reader.client().get(), seen);
    measure_daemons(census);
    std::vector<covey::member> daemons = seen.members;
    std::erase_if(daemons, [&census](const covey::member& m) { return !m.label(state_label) || !census.daemons.contains(m.id()); });
    follow(std::move(census));
    read_records(std::move(daemons));
    collect_samples();
}

void watch::read_records(std::vector<covey::member> daemons) {
    if (!m_pending_records.valid()) {
        if (daemons.empty()) return;
        std::set<std::string> shown;
        for (const auto& each : m_jobs) shown.insert(each.first);
        m_pending_records = std::async(std::launch::async, [this, client = m_reader.client(), daemons = std::move(daemons), shown] {
            return m_records_reader.read(*client, daemons, shown);
        });
    }
    try {
        if (m_pending_records.wait_for(sample_wait / 2) == std::future_status::ready) m_records = m_pending_records.get();
    } catch (const std::exception&) {
        // The records have no quorum, so they do not change either.
    }
}

void watch::measure_daemons(const job_census& census) {
    std::map<covey::peer_id, measured_use> all;
    for (const auto& [id, host] : census.daemons) {
        measured_use& use = all[id];
        use.usage = host.daemon;
        use.cores = m_meters.update(to_string(id), host.daemon);
        use.cpus = std::max(host.cpus, 1u);
        for (const job_report& job : host.jobs) {
            if (!job.host.empty()) continue;  // a launcher's
            for (const peer_report& each : job.peers) {
                const double cores = m_meters.update(job.source + "/" + std::to_string(each.pid), each.usage).value_or(0);
                if (use.cores) *use.cores += cores;
                use.hosted_bytes += each.usage.resident_bytes;
            }
        }
    }
    m_meters.forget_unused();
    m_picture.set_use(all);
}

void watch::follow(job_census census) {
    const clock::time_point now = clock::now();
    m_jobs_left_out = 0;
    // Running jobs take the places of ended ones.
    const auto is_over = [](const auto& each) { return has_ended(each.second.parts); };
    if (census.jobs.size() > max_jobs) m_jobs_left_out = std::erase_if(census.jobs, is_over);
    for (auto& [id, found] : census.jobs) {
        if (!m_jobs.contains(id) && m_jobs.size() >= max_jobs) {
            ++m_jobs_left_out;
            continue;
        }
        followed_job& job = m_jobs.try_emplace(id, id, found, now).first->second;
        job.last_found = now;
        job.shown.see_processes(std::move(found.parts), now);
        if (found.usage) job.shown.see_usage(*found.usage);
        if (found.queued_for) job.shown.see_queued(*found.queued_for, found.queued_peers, now);
        if (!job.shown.is_running() || job.pending.valid()) continue;
        job.pending = std::async(std::launch::async, [this, &job, client = m_reader.client(), relays = std::move(found.relays)] {
            std::pair result(job.reader.sample(client.get(), relays), std::vector<failed_call>());
            if (m_has_details) result.second = job.reader.failed_calls(client.get(), result.first);
            return result;
        });
    }
    for (auto& [id, job] : m_jobs) {
        if (job.last_found != now) job.shown.see_no_processes(job.is_local, now);
    }
    std::erase_if(m_jobs, [now](const auto& each) { return now - each.second.last_found > missing_job_shown_for; });
}

void watch::collect_samples() {
    const clock::time_point deadline = clock::now() + sample_wait;
    for (auto& [id, job] : m_jobs) {
        if (!job.pending.valid() || job.pending.wait_until(deadline) != std::future_status::ready) continue;
        try {
            const auto [sample, failures] = job.pending.get();
            job.failures.add(failures);
            if (job.shown.is_running()) job.shown.see_mesh(sample, clock::now());
        } catch (const std::exception& e) {
            if (job.shown.is_running()) job.shown.see_no_mesh(words_of(e), clock::now());
        }
    }
}

nlohmann::json watch::state_of(const followed_job& job, time_point now, std::int64_t wall_ms) const {
    nlohmann::json state = job.shown.state(now, wall_ms, m_log_refusal);
    state.update({{"outcome", nullptr},
                  {"exit_code", nullptr},
                  {"reason", ""},
                  {"steps", nlohmann::json::array()},
                  {"step_count", 0},
                  {"failed_calls", job.failures.to_json()}});
    if (m_records.contains("jobs") && m_records["jobs"].contains(job.shown.id())) state.update(m_records["jobs"][job.shown.id()]);
    return state;
}

void watch::publish() {
    const clock::time_point now = clock::now();
    const std::int64_t wall_ms = wall_clock_ms();
    nlohmann::json all = m_picture.state(now, wall_ms);
    all["has_mesh"] = m_has_mesh;
    all["jobs_left_out"] = m_jobs_left_out;
    all["failed_calls"] = m_failures.to_json();
    for (const char* const key : {"ended_jobs", "schedules", "capacity"}) all[key] = m_records.value(key, nlohmann::json::array());
    all["jobs"] = nlohmann::json::array();
    std::vector<const job_picture*> jobs;
    for (const bool running : {true, false}) {
        for (const auto& [id, job] : m_jobs) {
            if (job.shown.is_running() != running) continue;
            all["jobs"].push_back(state_of(job, now, wall_ms));
            jobs.push_back(&job.shown);
        }
    }
    // Names and logs may be bytes that are not UTF-8.
    auto state = std::make_shared<const std::string>(all.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
    auto metrics = std::make_shared<const std::string>(metrics_text(m_has_mesh ? &m_picture : nullptr, jobs));
    const std::lock_guard lock(m_mutex);
    m_state = std::move(state);
    m_metrics = std::move(metrics);
}

}  // namespace peerd
