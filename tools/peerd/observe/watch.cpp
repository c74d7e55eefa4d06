#include <peerd/observe/watch.hpp>

#include <peerd/records/record_store.hpp>

#include <nlohmann/json.hpp>

#include <exception>
#include <ranges>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;

constexpr auto between_looks = 1s;
constexpr auto sample_wait = 500ms;
constexpr auto missing_job_shown_for = 1min;
constexpr auto opened_for = 10s;

/// Names and logs may be bytes that are not UTF-8.
std::string json_text(const nlohmann::json& value) { return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace); }

/// A journal has a step's failure only with `record_failure`, because a restart tries the step again. This adds the others to a job's
/// "steps" from its "log", where an uncaught step_failed is printed.
void add_unrecorded_failures(nlohmann::json& job) {
    constexpr std::string_view before = "the step \"", after = "\" failed in attempt ", of_map = " of ";
    // A job that goes on or has succeeded may have passed the step since, which its list need not show.
    if (job.value("outcome", nlohmann::json()) != "failed" || !job.contains("steps") || !job.contains("log")) return;
    const nlohmann::json& log = job["log"];
    nlohmann::json& steps = job["steps"];
    for (auto line = log.rbegin(); line != log.rend(); ++line) {
        const auto& text = line->at("text").get_ref<const std::string&>();
        const std::size_t begin = text.find(before), end = text.find(after, begin);
        if (end == std::string::npos || end < begin + before.size()) continue;
        const std::string name = text.substr(begin + before.size(), end - begin - before.size());
        const bool is_map = std::string_view(text).substr(0, begin).ends_with(of_map);
        const auto known =
            std::find_if(steps.begin(), steps.end(), [&name](const nlohmann::json& each) { return each.at("name") == name; });
        if (known == steps.end()) {
            job["step_count"] = job.value("step_count", std::size_t{0}) + 1;
        } else if (known->at("state") == "recorded") {
            steps.erase(known);
        } else {
            return;
        }
        const std::size_t start = is_map ? std::min(text.rfind("input ", begin), begin) : begin;
        nlohmann::json failed{{"name", name}, {"kind", is_map ? "map" : "step"}, {"state", "failed"}, {"detail", text.substr(start)}};
        steps.insert(steps.begin(), std::move(failed));
        return;
    }
}

/// Running jobs come first, then the queue from its head, and then the others from the latest end.
std::pair<int, std::int64_t> urgency_of(const found_job& job) {
    if (!job.queued_for && !has_ended(job.parts)) return {0, 0};
    std::int64_t ended_ms = 0;
    for (const auto& [source, report] : job.parts) ended_ms = std::max(ended_ms, report.ended_ms);
    return job.queued_for ? std::pair(1, ended_ms) : std::pair(2, -ended_ms);
}

}  // namespace

watch::watch(const view_options& options, std::string log_refusal, bool with_details)
    : m_options(options),
      m_log_refusal(std::move(log_refusal)),
      m_has_details(with_details),
      m_viewer(viewer_of(options.mesh)),
      m_picture(options.mesh.cluster, options.mesh.address, clock::now()),
      m_reader(options.mesh, m_viewer.is_user) {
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

std::string watch::jobs(const job_query& query) const {
    std::unique_lock lock(m_mutex);
    const std::shared_ptr<const job_table> all = m_table;
    lock.unlock();
    return json_text(all->select(query));
}

std::string watch::open_job(const std::string& id, std::optional<std::uint32_t> task) {
    const std::lock_guard lock(m_mutex);
    const job_row* const row = m_table->find(id);
    if (row == nullptr) return "null";
    m_opened[id] = clock::now() + opened_for;
    if (task) m_opened[opened_task(id, std::to_string(*task))] = clock::now() + opened_for;
    const auto ends_earlier = [](const auto& a, const auto& b) { return a.second < b.second; };
    while (m_opened.size() > max_opened_jobs) m_opened.erase(std::min_element(m_opened.begin(), m_opened.end(), ends_earlier));
    nlohmann::json job = row->to_json();
    if (m_stored_jobs.contains(id)) job.update(m_stored_jobs[id]);
    if (!m_log_refusal.empty()) job["log_note"] = m_log_refusal;
    return json_text(job);
}

watch::text watch::open_volumes() {
    const std::lock_guard lock(m_mutex);
    m_volumes_opened_until = clock::now() + opened_for;
    return m_volumes_text;
}

std::set<std::string> watch::opened_jobs() {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_opened, [now = clock::now()](const auto& each) { return each.second < now; });
    return std::ranges::to<std::set<std::string>>(std::views::keys(m_opened));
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
    start_reads(daemons);
    const clock::time_point deadline = clock::now() + sample_wait / 2;
    m_records.collect(deadline);
    m_services.collect(deadline);
    m_volumes.collect(deadline);
    collect_samples();
}

void watch::start_reads(const std::vector<covey::member>& daemons) {
    m_has_records = !daemons.empty();
    if (!m_has_records) return;
    const std::shared_ptr<observer> client = m_reader.client();
    if (m_records.is_due()) {
        const auto shown = std::ranges::to<std::set<std::string>>(std::views::keys(m_jobs));
        m_records.start(
            [this, client, daemons, shown, opened = opened_jobs()] { return m_records_reader.read(*client, daemons, shown, opened); });
    }
    if (!m_has_details) return;
    if (m_services.is_due()) m_services.start([this, client, daemons] { return m_service_reader.read(*client, daemons); });
    const std::lock_guard lock(m_mutex);
    if (m_volumes.is_due() && clock::now() < m_volumes_opened_until)
        m_volumes.start([this, client, daemon = daemons.front().id()] { return m_volume_reader.read(*client, daemon); });
}

void watch::measure_daemons(const job_census& census) {
    std::map<covey::peer_id, measured_use> all;
    for (const auto& [id, host] : census.daemons) {
        measured_use& use = all[id];
        use.usage = host.daemon;
        use.cores = m_meters.update(to_string(id), host.daemon);
        use.cpus = std::max(host.cpus, 1u);
        for (const job_report& job : host.jobs) {
            if (!job.host.empty() || m_viewer.is_user) continue;  // a launcher's, or part of the daemon's
            for (const peer_report& each : job.peers) {
                const double cores = m_meters.update(job, each).value_or(0);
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
    const std::set<std::string> opened = opened_jobs();
    std::multimap<std::pair<int, std::int64_t>, std::string> ranked;
    for (const auto& [id, found] : census.jobs)
        ranked.emplace(opened.contains(id) ? std::pair(-1, std::int64_t{0}) : urgency_of(found), id);
    m_jobs_left_out = ranked.size() - std::min(ranked.size(), max_jobs);
    for (auto at = std::prev(ranked.end(), static_cast<std::ptrdiff_t>(m_jobs_left_out)); at != ranked.end(); ++at) {
        census.jobs.erase(at->second);
        m_jobs.erase(at->second);
    }
    for (auto& [id, found] : census.jobs) {
        followed_job& job = m_jobs.try_emplace(id, id, found, now).first->second;
        job.last_found = now;
        job.shown.see_processes(std::move(found.parts), found.has_mesh(), now);
        if (found.tasks) job.shown.see_tasks(*found.tasks);
        if (found.usage) job.shown.see_usage(*found.usage);
        if (found.queued_for) job.shown.see_queued(*found.queued_for, now);
        job.shown.see_demand(found.waiting);
        if (!job.shown.is_running() || !found.has_mesh() || job.pending.valid()) continue;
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
    for (auto at = m_jobs.begin(); at != m_jobs.end() && m_jobs.size() > max_jobs;)
        at = at->second.last_found == now ? std::next(at) : m_jobs.erase(at);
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
    const nlohmann::json& records = m_records.latest().fields;
    if (records.contains("jobs") && records["jobs"].contains(job.shown.id())) state.update(records["jobs"][job.shown.id()]);
    if (m_has_details) add_unrecorded_failures(state);
    return state;
}

void watch::add_services(nlohmann::json& state) const {
    const std::string no_records = m_has_records ? "" : "no daemon with --state-dir answers";
    state.update({{"viewer", {{"name", m_viewer.name}, {"is_user", m_viewer.is_user}}},
                  {"records_failure", m_records.failure()},
                  {"apps", nlohmann::json::array()},
                  {"apps_left_out", 0},
                  {"apps_refusal", m_has_details ? no_records : m_log_refusal},
                  {"faults", nlohmann::json::array()}});
    if (m_has_records) state.update(m_services.latest());
    for (nlohmann::json& app : state["apps"]) app["traffic"] = m_picture.traffic().to_json(app["name"].get<std::string>());
}

nlohmann::json watch::volumes_json() const {
    if (!m_has_details) return {{"refusal", m_log_refusal}};
    if (!m_has_records) return {{"refusal", "no daemon with --state-dir answers"}};
    return m_volumes.failure().empty() ? m_volumes.latest() : nlohmann::json{{"refusal", m_volumes.failure()}};
}

job_table watch::table() const {
    const nlohmann::json& records = m_records.latest().fields;
    job_table all{m_records.latest().rows, {}};
    if (!m_options.job.empty()) {
        const job_row* const chosen = all.find(m_options.job);
        all.submitted = std::make_shared<std::vector<job_row>>(chosen != nullptr ? std::vector{*chosen} : std::vector<job_row>());
    }
    for (const auto& [id, job] : m_jobs) {
        const bool is_recorded = records.contains("jobs") && records["jobs"].contains(id);
        if (is_recorded || is_replica_id(id) || all.find(id) != nullptr) continue;
        const job_report& first = job.shown.first_part();
        job_row& row = all.others.emplace_back(job_row{id, first.program, first.by, job.shown.state_name(), {}});
        row.since_ms = row.started_ms = first.since_ms;
        if (row.state == "ended") row.ended_ms = job.shown.ended_ms();
    }
    return all;
}

void watch::publish() {
    const clock::time_point now = clock::now();
    const std::int64_t wall_ms = wall_clock_ms();
    nlohmann::json all = m_picture.state(now, wall_ms);
    all["has_mesh"] = m_has_mesh;
    all["jobs_left_out"] = m_jobs_left_out;
    all["failed_calls"] = m_failures.to_json();
    const nlohmann::json& records = m_records.latest().fields;
    for (const char* const key : {"ended_jobs", "schedules", "capacity"}) all[key] = records.value(key, nlohmann::json::array());
    add_services(all);
    all["jobs"] = nlohmann::json::array();
    std::vector<const job_picture*> jobs;
    for (const std::string_view state : {"running", "queued", "unknown", "ended"}) {
        for (const auto& [id, job] : m_jobs) {
            if (job.shown.state_name() != state) continue;
            all["jobs"].push_back(state_of(job, now, wall_ms));
            jobs.push_back(&job.shown);
        }
    }
    nlohmann::json stored = records.value("logs", nlohmann::json::object());
    for (auto job = stored.begin(); job != stored.end(); ++job) {
        job->update(records["jobs"][job.key()]);
        add_unrecorded_failures(*job);
    }
    const nlohmann::json details = records.value("details", nlohmann::json::object());
    for (const auto& [id, fields] : details.items()) stored[id].update(fields);
    auto state = std::make_shared<const std::string>(json_text(all));
    auto metrics = std::make_shared<const std::string>(metrics_text(m_has_mesh ? &m_picture : nullptr, jobs));
    auto volumes = std::make_shared<const std::string>(json_text(volumes_json()));
    auto rows = std::make_shared<const job_table>(table());
    const std::lock_guard lock(m_mutex);
    m_state = std::move(state);
    m_metrics = std::move(metrics);
    m_volumes_text = std::move(volumes);
    m_table = std::move(rows);
    m_stored_jobs = std::move(stored);
}

}  // namespace peerd
