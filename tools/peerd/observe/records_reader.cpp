#include <peerd/observe/records_reader.hpp>

#include <peerd/apps/schedules.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/storage_access.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>

namespace peerd {

/// Returns what this daemon offers to submitted jobs. Open to every role.
job_resources tell_capacity(covey::context&) {
    host_report report = state_service<job_agent>().runner.report();
    report.capacity.gpus = static_cast<std::uint32_t>(report.gpus.size());
    return report.capacity;
}

namespace {

constexpr covey::duration reader_deadline = std::chrono::seconds(3);
constexpr std::size_t max_ended_shown = 50, max_steps_shown = 200, max_detail_bytes = 1000;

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

nlohmann::json resources_json(const job_resources& amounts) {
    return {{"cpus", amounts.cpus}, {"gpus", amounts.gpus}, {"memory_mib", amounts.memory_mib}, {"resources", amounts.custom}};
}

/// Failed and unfinished steps come first.
nlohmann::json steps_json(const covey::durable::detail::table& contents) {
    const std::vector<recorded_step> steps = steps_in(contents);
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

}  // namespace

nlohmann::json records_reader::capacity(observer& client, const std::vector<covey::member>& daemons, const std::vector<job_record>& jobs) {
    std::map<daemon_id, job_resources> reserved;
    for (const job_record& job : jobs) {
        if (job.phase != job_phase::running) continue;
        for (const job_share& share : job.shares) {
            job_resources& sum = reserved[share.daemon];
            for (const auto amount : {&job_resources::cpus, &job_resources::gpus, &job_resources::memory_mib})
                sum.*amount += job.spec.needs.*amount * share.count;
            for (const auto& [name, count] : job.spec.needs.custom) sum.custom[name] += count * share.count;
        }
    }
    std::map<covey::peer_id, job_resources> known = std::exchange(m_offered, {});
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& m : daemons) {
        try {
            if (!known.contains(m.id())) known[m.id()] = client.call(covey::on(m.id(), {.deadline = reader_deadline}), tell_capacity);
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::unknown_function) continue;
        }
        const job_resources& offered = m_offered[m.id()] = known[m.id()];
        if (offered.cpus != 0)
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
        if (keys != view.keys) view.fields = steps_json(read_journal(self, store));
        view.keys = std::move(keys);
        is_final = job.has_ended();
    } catch (const std::exception&) {
        // Its daemon is away or has no storage, or this caller may not read it. The last steps stay.
    }
    const auto now = std::chrono::steady_clock::now();
    view.next_look = is_final ? std::chrono::steady_clock::time_point::max() : now + std::chrono::seconds(2) + 9 * (now - begun);
    return view.fields;
}

nlohmann::json records_reader::read(observer& client, const std::vector<covey::member>& daemons, const std::set<std::string>& shown) {
    const covey::peer_id asked = daemons.at(0).id();
    const std::vector<job_record> jobs = client.call(covey::on(asked, {.deadline = reader_deadline}), list_jobs, true);
    nlohmann::json all{{"ended_jobs", ended_json(jobs)}, {"capacity", capacity(client, daemons, jobs)}};
    bool has_details = m_has_details;
    try {
        if (has_details)
            all["schedules"] = schedules_json(client.call(covey::on(asked, {.deadline = reader_deadline}), list_schedules), jobs);
    } catch (const covey::remote_error&) {
        has_details = false;  // it lacks the deploy role
    }
    std::erase_if(m_journals, [&shown](const auto& each) { return !shown.contains(each.first); });
    for (const job_record& job : jobs) {
        if (!shown.contains(job.spec.id)) continue;
        nlohmann::json& fields = all["jobs"][job.spec.id] = job.has_ended() ? outcome_json(job) : nlohmann::json::object();
        if (has_details) fields.update(steps(client.self(), job));
    }
    return all;
}

}  // namespace peerd

template struct covey::expose<peerd::tell_capacity>;
