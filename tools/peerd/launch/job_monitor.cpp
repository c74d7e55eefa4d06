#include <peerd/launch/job_monitor.hpp>

#include <peerd/launch/job_listing.hpp>
#include <peerd/launch/process_plan.hpp>
#include <peerd/launch/process_table.hpp>
#include <peerd/launch/supervisor.hpp>

#include <algorithm>
#include <chrono>
#include <random>
#include <utility>

#include <pwd.h>

namespace peerd {

namespace {

std::mutex hosted_monitors_mutex;
std::vector<std::weak_ptr<job_monitor>> hosted_monitors;

}  // namespace

std::string own_name() {
    char host[256] = "";
    gethostname(host, sizeof host - 1);
    const passwd* const user = getpwuid(geteuid());
    return (user != nullptr ? std::string(user->pw_name) : std::to_string(geteuid())) + "@" + host;
}

std::int64_t wall_clock_ms() {
    return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

void withhold_log(job_report& report) {
    report.has_log = false;
    report.log.clear();
    for (peer_failure& each : report.failures) each.details.clear();
}

job_monitor::job_monitor(std::string job, const std::string& program, std::string by) : m_job(std::move(job)) {
    std::random_device random;
    m_report.job = m_job;
    m_report.source = std::to_string(std::uniform_int_distribution<std::uint64_t>()(random));
    m_report.program = program.substr(program.rfind('/') + 1);
    m_report.by = std::move(by);
    m_report.since_ms = wall_clock_ms();
}

std::shared_ptr<job_monitor> job_monitor::for_host(const std::string& job, const std::vector<std::string>& argv,
                                                   const std::vector<std::string>& environment, const std::string& key,
                                                   const std::string& by) {
    auto monitor = std::make_shared<job_monitor>(job, argv.at(0), by);
    monitor->m_access = {setting_of(argv, environment, "COVEY_JOIN"), setting_of(argv, environment, "COVEY_CLUSTER"), key};
    const std::lock_guard lock(hosted_monitors_mutex);
    std::erase_if(hosted_monitors, [](const auto& each) { return each.expired(); });
    hosted_monitors.push_back(monitor);
    return monitor;
}

std::shared_ptr<job_monitor> job_monitor::for_launcher(const std::string& cluster, const std::string& program) {
    const std::string by = own_name();
    auto monitor = std::make_shared<job_monitor>(cluster.substr(cluster.find('-') + 1, 8), program, by);
    monitor->m_report.host = by.substr(by.rfind('@') + 1);
    return monitor;
}

std::vector<std::shared_ptr<job_monitor>> job_monitor::hosted() {
    const std::lock_guard lock(hosted_monitors_mutex);
    std::vector<std::shared_ptr<job_monitor>> all;
    for (const auto& each : hosted_monitors) {
        if (auto monitor = each.lock()) all.push_back(std::move(monitor));
    }
    return all;
}

void job_monitor::record(const happening& what) {
    using report_kind = happening::what;
    const std::lock_guard lock(m_mutex);
    if (what.kind == report_kind::started && what.status != 0) m_pids[what.peer] = what.status;
    if (what.kind == report_kind::listening && !m_access.key.empty()) m_access.address = what.text;
    if (what.kind == report_kind::output || what.kind == report_kind::error_output)
        return add_output(what.peer, what.kind == report_kind::error_output, what.text);
    if (what.kind != report_kind::crashed && what.kind != report_kind::ended && what.kind != report_kind::failed) return;
    for (const bool is_error : {false, true}) {
        if (!m_partial_lines[{what.peer, is_error}].empty()) add_output(what.peer, is_error, "\n");
    }
    const bool was_running = m_pids.erase(what.peer) != 0;  // otherwise its crash has been recorded
    if (what.kind == report_kind::failed) {
        add_failure(what.peer, "could not start", what.text);
    } else if (what.kind == report_kind::crashed && !m_is_stopping) {
        const std::optional<crash_report> crash = decode_crash(what.text);
        add_failure(what.peer, crash ? describe_crash(*crash) : "crashed", {});
    } else if (was_running && what.status != 0 && !m_is_stopping) {
        const std::string summary = describe_status(what.status);
        add_failure(what.peer, summary, what.text != summary ? what.text : std::string());
    }
}

void job_monitor::on_stop() {
    const std::lock_guard lock(m_mutex);
    m_is_stopping = true;
}

void job_monitor::finish() {
    const std::lock_guard lock(m_mutex);
    if (m_report.ended_ms == 0) m_report.ended_ms = wall_clock_ms();
    m_access = {};
    m_pids.clear();
}

void job_monitor::add_output(std::uint32_t number, bool is_error, std::string_view bytes) {
    std::string& partial = m_partial_lines[{number, is_error}];
    const std::int64_t now = wall_clock_ms();
    for (;;) {
        const std::size_t end = bytes.find('\n');
        partial += bytes.substr(0, std::min(end, max_line_bytes - partial.size()));
        if (end == std::string_view::npos) return;
        bytes.remove_prefix(end + 1);
        m_log.push_back({now, number, is_error, std::exchange(partial, {})});
        if (m_log.size() > max_log_lines) m_log.pop_front();
    }
}

void job_monitor::add_failure(std::uint32_t number, std::string summary, std::string details) {
    ++m_report.failure_count;
    details.resize(std::min(details.size(), max_line_bytes));
    m_failures.push_back({wall_clock_ms(), number, std::move(summary), std::move(details)});
    if (m_failures.size() > max_failures) m_failures.pop_front();
}

std::optional<job_monitor::mesh_access> job_monitor::access() const {
    const std::lock_guard lock(m_mutex);
    if (!can_inspect()) return std::nullopt;
    return m_access;
}

job_report job_monitor::report(const process_table& processes) const {
    std::unique_lock lock(m_mutex);
    job_report report = m_report;
    report.can_inspect = can_inspect();
    report.failures.assign(m_failures.begin(), m_failures.end());
    report.has_log = true;
    report.log.assign(m_log.begin(), m_log.end());
    const std::map<std::uint32_t, int> pids = m_pids;
    lock.unlock();
    for (const auto& [number, pid] : pids) report.peers.push_back({number, peer_name(report.program, number), pid, processes.of_tree(pid)});
    return report;
}

}  // namespace peerd
