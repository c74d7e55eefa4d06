#include <peerd/observe/job_picture.hpp>

#include <peerd/jobs/job_record.hpp>
#include <peerd/observe/mesh_reader.hpp>

#include <covey/impl/demand_metrics.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <ranges>
#include <utility>

namespace peerd {

namespace {

/// Returns the latest entries of all reports, oldest first.
template <class Entry>
std::vector<const Entry*> latest_of(const job_parts& parts, std::vector<Entry> job_report::* list, std::size_t max_size) {
    std::multimap<std::int64_t, const Entry*> by_time;
    for (const auto& [source, report] : parts) {
        for (const Entry& each : report.*list) by_time.emplace(each.at_ms, &each);
    }
    while (by_time.size() > max_size) by_time.erase(by_time.begin());
    return std::ranges::to<std::vector>(std::views::values(by_time));
}

}  // namespace

bool has_ended(const job_parts& parts) {
    return !parts.empty() && std::all_of(parts.begin(), parts.end(), [](const auto& each) { return each.second.ended_ms != 0; });
}

std::optional<double> cpu_meters::update(const std::string& process, const process_usage& now) {
    constexpr std::int64_t min_interval_ns = 1'500'000'000;  // the kernel reports in steps of 10 ms
    meter& m = m_meters.try_emplace(process, meter{now, std::nullopt}).first->second;
    m.is_used = true;
    if (const std::int64_t elapsed = now.measured_ns - m.start.measured_ns; elapsed >= min_interval_ns) {
        m.cores = static_cast<double>(std::max<std::int64_t>(now.cpu_ns - m.start.cpu_ns, 0)) / static_cast<double>(elapsed);
        m.start = now;
    }
    return m.cores;
}

std::optional<double> cpu_meters::update(const job_report& job, const peer_report& process) {
    constexpr std::int64_t min_age_ns = 200'000'000;
    const std::string key = job.source + "/" + std::to_string(process.pid);
    if (!is_batch_id(job.job)) return update(key, process.usage);
    m_meters.try_emplace(key);
    if (const std::optional<double> cores = update(key, process.usage)) return cores;
    if (process.usage.measured_ns < min_age_ns) return std::nullopt;
    return static_cast<double>(process.usage.cpu_ns) / static_cast<double>(process.usage.measured_ns);
}

void cpu_meters::forget_unused() {
    std::erase_if(m_meters, [](const auto& each) { return !each.second.is_used; });
    for (auto& [process, m] : m_meters) m.is_used = false;
}

void job_picture::see_processes(job_parts parts, bool has_mesh, time_point now) {
    m_parts = std::move(parts);
    m_use.clear();
    m_processes.clear();
    m_is_array = false;
    m_tasks.reset();
    for (const auto& [source, report] : m_parts) {
        m_is_array = m_is_array || is_batch_id(report.job);
        if (report.failure_count != 0 && !is_batch_id(report.job)) m_failure_counts[source] = report.failure_count;
        for (const peer_report& each : report.peers) {
            m_processes.emplace_back(each.name, measured_use{report.host, each.pid, m_meters.update(report, each), each.usage});
            m_use[each.name] = m_processes.back().second;
        }
    }
    m_meters.forget_unused();
    m_state = "running";
    if (has_ended(m_parts)) return see_no_processes(true, now);
    m_has_mesh = has_mesh;
    if (!has_mesh) m_mesh.see_nothing({}, now);
    m_mesh.set_use_by_name(m_use);
    if (m_is_array) measure_array(now);
}

/// A batch that is too young to be measured counts like the others.
void job_picture::measure_array(time_point now) {
    constexpr std::size_t max_samples = 5;
    double cores = 0, measured = 0;
    total_use use;
    for (const auto& [name, each] : m_processes) {
        cores += each.cores.value_or(0);
        if (each.cores) ++measured;
        use.resident_bytes += each.usage.resident_bytes;
        use.object_bytes += each.usage.object_bytes;
    }
    if (measured != 0) m_task_cores = cores / measured;
    use.cores = m_task_cores * static_cast<double>(m_processes.size());
    if (!m_array_use.empty()) m_array_cpu_seconds += *use.cores * std::chrono::duration<double>(now - m_array_measured).count();
    m_array_measured = now;
    m_array_use.push_back(use);
    if (m_array_use.size() > max_samples) m_array_use.pop_front();
}

/// An array has the mean of its last CPU samples, and the peak of their memory.
job_picture::total_use job_picture::total() const {
    total_use sum;
    if (m_is_array) {
        for (const total_use& each : m_array_use) {
            sum.cores = sum.cores.value_or(0) + each.cores.value_or(0) / static_cast<double>(m_array_use.size());
            sum.resident_bytes = std::max(sum.resident_bytes, each.resident_bytes);
            sum.object_bytes = std::max(sum.object_bytes, each.object_bytes);
        }
        return sum;
    }
    for (const auto& [name, use] : m_processes) {
        if (use.cores) sum.cores = sum.cores.value_or(0) + *use.cores;
        sum.resident_bytes += use.usage.resident_bytes;
        sum.object_bytes += use.usage.object_bytes;
    }
    return sum;
}

void job_picture::see_no_processes(bool has_exited, time_point now) {
    if (m_state != "ended") m_state = has_exited ? "ended" : "unknown";
    m_use.clear();
    m_processes.clear();
    m_array_use.clear();
    m_mesh.set_use_by_name(m_use);
    m_mesh.see_nothing(m_state == "ended" ? "the job has ended" : "no daemon reports on the job", now);
}

void job_picture::see_demand(const std::optional<covey::demand>& peers) {
    m_queued_demand.families.clear();
    if (peers) m_queued_demand.families.push_back(covey::detail::demand_family({&*peers, 1}, "job"));
}

void job_picture::see_queued(const std::string& why, time_point now) {
    m_state = "queued";
    m_mesh.see_nothing(why.empty() ? "it is about to start" : why, now);
}

void job_picture::see_mesh(const mesh_sample& sample, time_point now) {
    // Each process of an app has a mesh of its own, so no member knows how the previous one ended.
    const bool has_new_failure = std::exchange(m_failures_at_sample, failure_count()) != failure_count();
    const bool is_app = m_id.starts_with(app_job_prefix);
    const auto end_of = [&](covey::peer_id id) -> std::optional<covey::member_state> {
        for (const auto& [gone, has_left] : sample.gone) {
            if (gone == id) return has_left ? covey::member_state::left : covey::member_state::dead;
        }
        if (is_app) return has_new_failure ? covey::member_state::dead : covey::member_state::left;
        return std::nullopt;
    };
    m_mesh.see(view_of(sample), end_of, now);
    for (const member_news& each : sample.news) m_mesh.hear(each);
    m_mesh.set_use_by_name(m_use);
}

const job_report& job_picture::first_part() const {
    static const job_report none;
    const auto is_earlier = [](const auto& a, const auto& b) { return a.second.since_ms < b.second.since_ms; };
    return m_parts.empty() ? none : std::min_element(m_parts.begin(), m_parts.end(), is_earlier)->second;
}

std::int64_t job_picture::ended_ms() const {
    std::int64_t latest = 0;
    for (const auto& [source, report] : m_parts) latest = std::max(latest, report.ended_ms);
    return latest;
}

std::uint64_t job_picture::failure_count() const {
    std::uint64_t sum = 0;
    for (const auto& [source, count] : m_failure_counts) sum += count;
    return sum;
}

nlohmann::json job_picture::failures_json(bool with_details) const {
    nlohmann::json all = nlohmann::json::array();
    for (const peer_failure* each : latest_of(m_parts, &job_report::failures, max_failures))
        all.push_back(
            {{"at_ms", each->at_ms}, {"peer", each->number}, {"summary", each->summary}, {"details", with_details ? each->details : ""}});
    return all;
}

nlohmann::json job_picture::log_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const log_line* each : latest_of(m_parts, &job_report::log, max_log_lines))
        all.push_back({{"at_ms", each->at_ms}, {"peer", each->number}, {"is_error", each->is_error}, {"text", each->text}});
    return all;
}

nlohmann::json job_picture::processes_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, use] : m_processes) {
        if (all.size() == picture::members_max) break;
        all.push_back({{"name", name},
                       {"host", use.host},
                       {"pid", use.pid},
                       {"cpu_cores", use.cores ? nlohmann::json(*use.cores) : nlohmann::json()},
                       {"resident_bytes", use.usage.resident_bytes}});
    }
    return all;
}

nlohmann::json job_picture::state(time_point now, std::int64_t wall_ms, const std::string& log_refusal) const {
    const total_use use = total();
    nlohmann::json tasks;
    if (m_tasks)
        tasks = {{"total", m_tasks->total}, {"succeeded", m_tasks->succeeded}, {"failed", m_tasks->failed}, {"running", m_tasks->running}};
    const bool has_log =
        m_parts.empty() || std::any_of(m_parts.begin(), m_parts.end(), [](const auto& each) { return each.second.has_log; });
    const std::string refusal = has_log ? log_refusal : role_refusal;
    const job_report& first = first_part();
    return {{"id", m_id},
            {"program", first.program},
            {"by", first.by},
            {"age_ms", m_parts.empty() ? 0 : std::max<std::int64_t>(wall_ms - first.since_ms, 0)},
            {"state", m_state},
            {"has_mesh", m_has_mesh},
            {"tasks", std::move(tasks)},
            {"processes", processes_json()},
            {"cpu_cores", use.cores ? nlohmann::json(*use.cores) : nlohmann::json()},
            {"resident_bytes", use.resident_bytes},
            {"object_bytes", use.object_bytes},
            {"node_seconds", m_usage ? nlohmann::json(m_usage->node_seconds) : nlohmann::json()},
            {"cost", m_usage ? nlohmann::json(m_usage->cost) : nlohmann::json()},
            {"failure_count", failure_count()},
            {"failures", failures_json(refusal.empty())},
            {"log", refusal.empty() ? log_json() : nlohmann::json::array()},
            {"log_refusal", refusal},
            {"mesh", m_mesh.state(now, wall_ms)}};
}

}  // namespace peerd
