#include <peerd/observe/cluster_readers.hpp>

#include <peerd/access/rights.hpp>
#include <peerd/apps/app_host.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/apps/schedules.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/observe/job_picture.hpp>
#include <peerd/observe/mesh_reader.hpp>
#include <peerd/observe/view_service.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/storage_access.hpp>

#include <covey/call/remote.hpp>
#include <covey/durable/detail/history.hpp>
#include <covey/durable/detail/volume_store.hpp>

#include <algorithm>
#include <sstream>

namespace peerd {

namespace {

constexpr covey::duration reader_deadline = std::chrono::seconds(3);
constexpr std::size_t max_ended_shown = 50;

nlohmann::json outcome_json(const job_record& job) {
    return {{"outcome", phase_name(job.phase)}, {"exit_code", job.exit_code}, {"reason", job.reason}};
}

nlohmann::json ended_json(const std::vector<job_record>& jobs) {
    std::multimap<std::int64_t, const job_record*, std::greater<>> by_time;
    for (const job_record& job : jobs) {
        if (job.has_ended()) by_time.emplace(job.ended_ms, &job);
    }
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [at_ms, job] : by_time) {
        if (all.size() == max_ended_shown) break;
        all.push_back(outcome_json(*job));
        all.back().update({{"id", job->spec.id}, {"at_ms", at_ms}});
    }
    return all;
}

nlohmann::json schedules_json(const std::vector<schedule_summary>& schedules, const std::vector<job_record>& jobs) {
    nlohmann::json all = nlohmann::json::array();
    for (const schedule_summary& each : schedules) {
        const std::string fired = scheduled_job_id(each.name, each.progress.started);
        const job_record* last = nullptr;
        for (const job_record& job : jobs) {
            const bool is_own = job.spec.id.starts_with(fired) || is_manual_run(job.spec.id, each.name);
            if (is_own && (last == nullptr || job.submitted_ms > last->submitted_ms)) last = &job;
        }
        all.push_back({{"name", each.name},
                       {"cron", each.rule.cron},
                       {"zone", each.rule.zone},
                       {"next_ms", (each.progress.pending != 0 ? each.progress.pending : each.next) * 1000},
                       {"last_job", last != nullptr ? last->spec.id : ""},
                       {"last_state", last != nullptr ? phase_name(last->phase) : ""}});
    }
    return all;
}

/// Returns a job's "steps", with the failed and unfinished ones first, and "step_count".
nlohmann::json steps_json(const covey::durable::detail::table& journal) {
    constexpr std::size_t max_steps_shown = 200, max_detail_bytes = 1000;
    const std::vector<recorded_step> steps = steps_in(journal);
    nlohmann::json all = nlohmann::json::array();
    for (const std::string_view state : {"failed", "sleeping", "recorded", "done"}) {
        for (const recorded_step& each : steps) {
            if (all.size() == max_steps_shown) break;
            const step_summary summary = summarize(each);
            if (summary.state == state)
                all.push_back({{"name", std::string(each.name)},
                               {"kind", summary.kind},
                               {"state", summary.state},
                               {"detail", summary.detail.substr(0, max_detail_bytes)}});
        }
    }
    return {{"steps", std::move(all)}, {"step_count", steps.size()}};
}

nlohmann::json resources_json(const job_resources& amounts) {
    return {{"cpus", amounts.cpus}, {"gpus", amounts.gpus}, {"memory_mib", amounts.memory_mib}, {"resources", amounts.custom}};
}

struct log_answer {
    replica_logs logs;
    std::string failure;
};

covey::task<log_answer> ask_for_log_end(covey::peer_id daemon, std::string id, std::uint64_t min_segment) {
    log_answer answer;
    try {
        answer.logs = co_await covey::remote(covey::on(daemon, {.deadline = reader_deadline}), tell_job_log_end, id, min_segment);
    } catch (const std::exception& e) {
        answer.failure = words_of(e);
    }
    co_return answer;
}

nlohmann::json last_lines_json(const replica_logs& logs) {
    std::multimap<std::int64_t, const log_piece*> by_time;
    for (const auto& [daemon, lines] : logs) {
        for (const log_piece& each : lines) by_time.emplace(each.time_ms, &each);
    }
    while (by_time.size() > job_picture::max_log_lines) by_time.erase(by_time.begin());
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [at_ms, each] : by_time)
        all.push_back({{"at_ms", at_ms}, {"peer", each->peer}, {"is_error", each->is_error}, {"text", each->text}});
    return all;
}

constexpr std::size_t max_apps_shown = 200, max_daemons_asked = 32;

covey::task<app_details> ask_gateway(covey::peer_id gateway, std::string name) {
    app_details details;
    details.status.state = "down";
    details.status.failure = "none of its gateways is running";
    try {
        if (gateway) details = co_await covey::remote(covey::on(gateway, {.deadline = reader_deadline}), tell_app_details, name);
    } catch (const std::exception& e) {
        details.status.state = "unknown";
        details.status.failure = "its gateway does not answer: " + words_of(e);
    }
    co_return details;
}

nlohmann::json shown_app(const std::string& name, const app_definition& app, const app_details& details) {
    const app_version& current = app.versions.at(0);
    const access_rules rules = declared_rules(current);
    nlohmann::json gateways = nlohmann::json::array(), replicas = nlohmann::json::array();
    const char* const scheme = rules.is_tcp ? "tcp://" : rules.needs_tls ? "https://" : "http://";
    for (const gateway_address& each : app.gateways)
        gateways.push_back({{"machine", each.machine}, {"url", scheme + each.listen + rules.prefix}});
    for (const replica_status& each : details.replicas)
        replicas.push_back({{"id", each.id}, {"machine", each.machine}, {"build", each.build}, {"state", state_name(each.state)}});
    const std::string program = current.build.argv.empty() ? std::string() : current.build.argv[0];
    return {{"name", name},
            {"state", details.status.state},
            {"failure", details.status.failure},
            {"program", program.substr(program.rfind('/') + 1)},
            {"build", current.build.number},
            {"gateways", std::move(gateways)},
            {"hosts", rules.hosts},
            {"models", rules.models},
            {"min", current.options.min},
            {"max", current.options.max},
            {"replicas", std::move(replicas)}};
}

void add_apps(nlohmann::json& to, observer& client, const std::vector<covey::member>& daemons) {
    const auto apps = client.call(covey::on(daemons.at(0).id(), {.deadline = reader_deadline}), list_app_definitions);
    std::vector<covey::task<app_details>> questions;
    for (const auto& [name, app] : apps) {
        if (questions.size() == max_apps_shown) break;
        covey::peer_id gateway;
        for (const covey::member& m : daemons) {
            if (!gateway && app.gateway_on(daemon_id_of(m)) != nullptr) gateway = m.id();
        }
        questions.push_back(ask_gateway(gateway, name));
    }
    to["apps_left_out"] = apps.size() - questions.size();
    auto app = apps.begin();
    for (const app_details& details : run_all(client.self(), std::move(questions))) {
        to["apps"].push_back(shown_app(app->first, app->second, details));
        ++app;
    }
}

/// Returns false unless it has both answers. What it cannot read stays as it was.
covey::task<bool> ask_health(covey::peer_id daemon, std::string* fault, std::vector<std::string>* limits) {
    try {
        *fault = co_await covey::remote(covey::on(daemon, {.deadline = reader_deadline}), tell_host_fault);
        *limits = co_await covey::remote(covey::on(daemon, {.deadline = reader_deadline}), tell_host_limits);
    } catch (const std::exception&) {
        co_return false;  // it is busy, or the caller has the role `call`
    }
    co_return true;
}

constexpr covey::duration volume_deadline = std::chrono::seconds(10);

/// Files of the first format have no size, and then the volume has none.
nlohmann::json summary_of(const covey::durable::detail::volume_store& volume) {
    std::uint64_t files = 0, bytes = 0;
    bool has_size = true;
    for (const auto& [path, entry] : volume.files()) {
        if (entry.kind != covey::durable::detail::entry_kind::folder) ++files;
        if (entry.kind != covey::durable::detail::entry_kind::file) continue;
        const std::optional<std::uint64_t> size = entry.size();
        has_size = has_size && size.has_value();
        bytes += size.value_or(0);
    }
    return {{"version", volume.version()},
            {"files", files},
            {"bytes", has_size ? nlohmann::json(bytes) : nlohmann::json()},
            {"changed_ms", volume.latest().note.time_ms},
            {"by", volume.latest().note.by}};
}

}  // namespace

nlohmann::json records_reader::capacity(observer& client, const std::vector<covey::member>& daemons, const std::vector<job_record>& jobs) {
    // A user's list lacks the jobs of others.
    reservations reserved =
        m_is_user ? client.call(covey::on(daemons.at(0).id(), {.deadline = reader_deadline}), tell_reservations) : reservations_of(jobs);
    std::map<covey::peer_id, job_resources> known = std::exchange(m_offered, {});
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& m : daemons) {
        try {
            if (!known.contains(m.id())) known[m.id()] = client.call(covey::on(m.id(), {.deadline = reader_deadline}), tell_capacity);
        } catch (const covey::error&) {
            continue;
        }
        const job_resources& offered = m_offered[m.id()] = known[m.id()];
        all.push_back({{"id", to_string(m.id())},
                       {"daemon", m.name()},
                       {"offered", resources_json(offered)},
                       {"reserved", resources_json(reserved[daemon_id_of(m)])}});
    }
    return all;
}

/// A large journal is read less often, so that this takes at most a tenth of the time.
const nlohmann::json& records_reader::steps(covey::peer& self, const job_record& job) {
    journal_view& view = m_journals[job.spec.id];
    if (view.token != job.token) view = {job.token, {}};
    const auto begun = std::chrono::steady_clock::now();
    if (job.shares.empty() || begun < view.next_look) return view.fields;
    bool is_final = false;
    try {
        const auto storage = std::make_shared<remote_storage>(self, job.shares[0].daemon, job.shares[0].name, 5 * reader_deadline);
        const covey::storage::store store = covey::storage::store(storage).sub("jobs/" + journal_name(job.spec) + "/steps");
        std::vector<std::string> keys = self.run(store.list());
        const auto may_grow = [](const std::string& key) { return key.starts_with(covey::durable::detail::tail_prefix); };
        if (keys != view.keys || std::any_of(keys.begin(), keys.end(), may_grow)) view.fields = steps_json(read_journal(self, store));
        view.keys = std::move(keys);
        is_final = job.has_ended();
    } catch (const std::exception&) {
        // Its daemon is away or has no storage, or this caller may not read it. The last steps stay.
    }
    const auto now = std::chrono::steady_clock::now();
    view.next_look = is_final ? std::chrono::steady_clock::time_point::max() : now + std::chrono::seconds(2) + 9 * (now - begun);
    return view.fields;
}

/// The log of an ended job is read once, unless a daemon does not answer.
const nlohmann::json& records_reader::stored_log(covey::peer& self, const std::vector<covey::member>& daemons, const job_record& job) {
    constexpr std::size_t max_asked = 32;
    log_view& view = m_logs[job.spec.id];
    if (view.ended_ms != job.ended_ms) view = {job.ended_ms, {}};
    if (std::chrono::steady_clock::now() < view.next_look) return view.fields;
    // Its own daemons have the log, and those that are no workers may have copies.
    std::multimap<int, const covey::member*> ranked;
    for (const covey::member& m : daemons) {
        const bool has_share = std::ranges::count(job.shares, daemon_id_of(m), &job_share::daemon) != 0;
        ranked.emplace(has_share ? 0 : m.label(worker_label) ? 2 : 1, &m);
    }
    std::vector<covey::task<log_answer>> questions;
    for (const auto& [rank, m] : ranked) {
        if (questions.size() < max_asked)
            questions.push_back(ask_for_log_end(m->id(), job.spec.id, job.spec.settings.history.first_log_segment()));
    }
    replica_logs logs;
    std::string note;
    for (log_answer& each : run_all(self, std::move(questions))) {
        merge_logs(logs, std::move(each.logs));
        if (!each.failure.empty()) note = "a daemon has not sent its part: " + each.failure;
    }
    view.next_look =
        note.empty() ? std::chrono::steady_clock::time_point::max() : std::chrono::steady_clock::now() + std::chrono::seconds(10);
    if (note.empty() && daemons.size() > max_asked) note = "only 32 daemons were asked, and `peerd logs` asks all";
    if (note.empty() && logs.empty() && usage_of(job, job.ended_ms))
        note = "no running daemon has it, as each keeps the logs of only its last 256 jobs";
    view.fields = {{"log", last_lines_json(logs)}, {"log_note", note}};
    return view.fields;
}

/// A large log is read less often, as a large journal is.
const nlohmann::json& records_reader::task_log(observer& client, const job_record& array, const std::string& opened) {
    log_view& view = m_logs[opened];
    const auto begun = std::chrono::steady_clock::now();
    if (view.ended_ms == array.ended_ms && begun < view.next_look) return view.fields;
    const auto task = static_cast<std::uint32_t>(std::strtoul(opened.c_str() + opened.rfind('#') + 1, nullptr, 10));
    nlohmann::json lines = nlohmann::json::array();
    const auto add_lines = [&lines](const std::string& text) {
        std::istringstream all(text);
        for (std::string line; std::getline(all, line);) lines.push_back(line.substr(0, job_monitor::max_line_bytes));
    };
    print_job_log(client, array, false, {.tail = job_picture::max_log_lines, .task = task, .reader = add_lines});
    const auto now = std::chrono::steady_clock::now();
    view = {array.ended_ms, now + std::chrono::seconds(array.has_ended() ? 60 : 2) + 9 * (now - begun), std::move(lines)};
    return view.fields;
}

nlohmann::json records_reader::details(observer& client, const job_record& listed, const std::vector<job_record>& batches,
                                       const std::set<std::string>& opened) {
    nlohmann::json all{{"arguments", std::vector(listed.spec.argv.begin() + (listed.spec.argv.empty() ? 0 : 1), listed.spec.argv.end())}};
    const std::optional<job_record> array = is_array(listed.spec) ? find_submitted(client, listed.spec.id) : std::nullopt;
    if (!array) return all;
    all["task_rows"] = task_rows_json(*array, batches);
    const std::string prefix = opened_task(listed.spec.id, "");
    for (const std::string& each : opened) {
        if (each.starts_with(prefix)) all["task_logs"][each.substr(prefix.size())] = task_log(client, *array, each);
    }
    return all;
}

recorded_jobs records_reader::read(observer& client, const std::vector<covey::member>& daemons, std::set<std::string> shown,
                                   const std::set<std::string>& opened) {
    const covey::peer_id asked = daemons.at(0).id();
    std::vector<job_record> jobs = client.call(covey::on(asked, {.deadline = reader_deadline}), list_jobs, true);
    nlohmann::json all{{"ended_jobs", ended_json(jobs)}, {"capacity", capacity(client, daemons, jobs)}};
    std::vector<job_record> batches;
    std::ranges::copy_if(jobs, std::back_inserter(batches), [](const job_record& job) { return is_batch_id(job.spec.id); });
    std::erase_if(jobs, [](const job_record& job) { return is_batch_id(job.spec.id) || is_replica_id(job.spec.id); });
    bool has_details = m_has_details;
    try {
        if (has_details)
            all["schedules"] = schedules_json(client.call(covey::on(asked, {.deadline = reader_deadline}), list_schedules), jobs);
    } catch (const std::exception& e) {
        if (!is_from_callee(e)) throw;
        has_details = false;  // it lacks the deploy role
    }
    shown.insert(opened.begin(), opened.end());
    std::erase_if(m_journals, [&shown](const auto& each) { return !shown.contains(each.first); });
    std::erase_if(m_logs, [&opened](const auto& each) { return !opened.contains(each.first); });
    std::vector<job_row> rows;
    const std::int64_t wall_ms = wall_clock_ms();
    for (const job_record& job : jobs) {
        rows.push_back(row_of(job, wall_ms));
        if (!shown.contains(job.spec.id)) continue;
        nlohmann::json& fields = all["jobs"][job.spec.id] = job.has_ended() ? outcome_json(job) : nlohmann::json::object();
        if (is_array(job.spec) && job.has_ended()) fields["tasks"] = rows.back().tasks;
        if (has_details) fields.update(steps(client.self(), job));
        if (!opened.contains(job.spec.id)) continue;
        if (job.has_ended())
            all["logs"][job.spec.id] =
                has_details ? stored_log(client.self(), daemons, job) : nlohmann::json{{"log_note", job_picture::role_refusal}};
        if (has_details) all["details"][job.spec.id] = details(client, job, batches, opened);
    }
    return {std::move(all), std::make_shared<const std::vector<job_row>>(std::move(rows))};
}

nlohmann::json service_reader::faults(covey::peer& self, const std::vector<covey::member>& daemons) {
    std::map<covey::peer_id, daemon_health> known = std::exchange(m_health, {});
    const auto now = std::chrono::steady_clock::now();
    std::multimap<std::chrono::steady_clock::time_point, covey::peer_id> due;
    for (const covey::member& m : daemons) {
        const daemon_health& health = m_health[m.id()] = std::move(known[m.id()]);
        if (health.next_look <= now) due.emplace(health.next_look, m.id());
    }
    std::vector<covey::task<bool>> questions;
    for (const auto& [since, id] : due) {
        if (questions.size() == max_daemons_asked) break;
        daemon_health& health = m_health[id];
        health.next_look = now + std::chrono::seconds(10);
        questions.push_back(ask_health(id, &health.fault, &health.limits));
    }
    run_all(self, std::move(questions));
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [id, health] : m_health) {
        if (!health.fault.empty() || !health.limits.empty())
            all.push_back({{"id", to_string(id)}, {"fault", health.fault}, {"limits", health.limits}});
    }
    return all;
}

nlohmann::json service_reader::read(observer& client, const std::vector<covey::member>& daemons) {
    nlohmann::json all{{"apps", nlohmann::json::array()}, {"apps_refusal", ""}, {"faults", faults(client.self(), daemons)}};
    try {
        add_apps(all, client, daemons);
    } catch (const std::exception& e) {
        all["apps_refusal"] = words_of(e);
    }
    return all;
}

void volume_reader::refresh(covey::peer& self, volume_view& view) try {
    view.read_at = std::chrono::steady_clock::now();
    const auto storage = std::make_shared<remote_storage>(self, view.site.daemon, view.site.name, volume_deadline);
    covey::durable::detail::volume_store volume(covey::storage::store(storage).sub(volume_folder(view.name)));
    self.run(volume.refresh());
    view.fields = summary_of(volume);
} catch (const std::exception& e) {
    view.fields = {{"failure", words_of(e)}};
}

nlohmann::json volume_reader::read(observer& client, covey::peer_id daemon) {
    std::vector<storage_site> sites = client.call(covey::on(daemon, {.deadline = volume_deadline}), survey_storage);
    nlohmann::json warnings = nlohmann::json::array();
    for (const storage_site& site : sites) {
        if (site.has_storage && !site.failure.empty()) warnings.push_back("daemon " + site.name + " is left out: " + site.failure);
    }
    std::erase_if(sites, [](const storage_site& site) { return !site.has_storage; });
    auto known = std::exchange(m_volumes, {});
    std::size_t left_out = 0;
    for (const storage_site& site : distinct_storages(sites)) {
        std::vector<std::string> folders;
        try {
            folders = remote_storage(client.self(), site.daemon, site.name, volume_deadline).folders("volumes/");
        } catch (const std::exception& e) {
            warnings.push_back("daemon " + site.name + " is left out: " + words_of(e));
        }
        for (const std::string& folder : folders) {
            const std::size_t slash = folder.find('/');
            const std::pair key(folder.substr(0, slash), site.location.empty() ? site.name : site.location);
            if (slash == std::string::npos || !folder.substr(slash).starts_with("/versions") || m_volumes.contains(key)) continue;
            if (m_volumes.size() == max_volumes) {
                ++left_out;
                continue;
            }
            volume_view& view = m_volumes[key] = std::move(known[key]);
            view.site = site;
            view.name = key.first;
        }
    }
    std::multimap<std::chrono::steady_clock::time_point, volume_view*> oldest_first;
    for (auto& [key, view] : m_volumes) oldest_first.emplace(view.read_at, &view);
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    for (const auto& [read_at, view] : oldest_first) {
        if (std::chrono::steady_clock::now() < deadline) refresh(client.self(), *view);
    }
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [key, view] : m_volumes) {
        all.push_back(view.fields);
        all.back().update({{"name", key.first}, {"storage", key.second}});
    }
    return {{"volumes", std::move(all)}, {"left_out", left_out}, {"warnings", std::move(warnings)}};
}

}  // namespace peerd
