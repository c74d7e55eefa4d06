#include <peerd/apps/schedules.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/idle_ticks.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/user_jobs.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/hex.hpp>

#include <cstdio>

namespace peerd {

namespace {

constexpr std::size_t max_schedules = 256;

std::int64_t next_firing_of(const schedule_record& schedule) {
    const std::int64_t after = handled_until(schedule.rule, schedule.progress, wall_clock_ms() / 1000);
    return cron_expression(schedule.rule.cron).next_after(after, time_zone(schedule.rule.zone));
}

std::string schedule_key(const std::string& name) {
    check_record_name(name);
    return std::string(schedules_prefix) + name;
}

/// The id of a manual run is the schedule's name, this text and random digits.
constexpr const char* manual_infix = "-now-";
constexpr std::size_t manual_digits = 8;

/// Takes what follows the schedule's name in an id.
bool is_time_of_firing(std::string_view rest) {
    constexpr std::string_view form = "-00000000T0000Z";
    const auto fits = [](char wanted, char found) { return wanted == '0' ? found >= '0' && found <= '9' : found == wanted; };
    return std::ranges::equal(form, rest.substr(0, form.size()), fits);
}

/// Returns the id of a queued or running job of a firing other than `pending`, or of a manual run, or an empty text.
covey::task<std::string> unfinished_run(record_store& records, std::string name, std::int64_t pending) {
    const auto active = co_await records.list(active_jobs_prefix + name + "-");
    for (const auto& each : active) {
        std::string id = each.first.substr(std::string_view(active_jobs_prefix).size());
        if (id.starts_with(scheduled_job_id(name, pending))) continue;
        if (is_time_of_firing(std::string_view(id).substr(name.size())) || is_manual_run(id, name)) co_return id;
    }
    co_return std::string();
}

/// A deposed leader may run this too: its writes fail, and what it submits was stored as pending.
covey::task<void> advance_schedule(job_service& service, std::string name) {
    const std::string key = schedule_key(name);
    const record stored = co_await service.records().get(key);
    if (stored.version == 0) co_return;
    schedule_record schedule = decode_schedule(stored.value);
    const std::string previous = co_await unfinished_run(service.records(), name, schedule.progress.pending);
    const std::int64_t now = wall_clock_ms() / 1000;
    const schedule_step step = step_schedule(schedule.rule, schedule.progress, now, !previous.empty());
    if (step.next == schedule.progress) co_return;
    job_record job = decode_job(schedule.job);
    if (job.spec.settings.is_paused) co_return;
    const std::uint64_t setbacks = job.spec.settings.setbacks.value_or(0);
    if (step.submits) {
        job.spec.id = scheduled_job_id(name, step.next.started);
        const submission made = co_await service.submit(job.spec);
        // The firing has run early, while the clock was ahead. A late one is rather seen again by a clock that was behind.
        if (made.job.spec.settings.setbacks.value_or(0) != setbacks && now - step.next.started <= max_lateness) {
            job.spec.id.append("-").append(std::to_string(setbacks));
            co_await service.submit(job.spec);
        }
    } else if (step.next.handled < schedule.progress.handled) {
        job.spec.settings.setbacks = setbacks + 1;
        schedule.job = encode_job(job);
    }
    schedule.progress = step.next;
    co_await service.records().put(key, stored.version, encode_schedule(schedule));
}

/// Releases up to 0.6 did not store where a job's files came from, so this returns what its manifest says. Blocks.
source_options sources_of_bundle(program_store& store, const job_spec& spec) {
    source_options all;
    const std::optional<std::string> path = store.peek(spec.program);
    const std::optional<bundle_manifest> manifest = path ? read_manifest(*path) : std::nullopt;
    if (path ? manifest && !manifest->files.empty() : !spec.blobs.empty()) all[unknown_files] = {};
    if (manifest && !manifest->layers.empty()) all[unknown_image] = {};
    if (!path || !manifest) return all;
    const std::string text = covey::detail::images::read_text(*path, bundle_manifest::max_bytes);
    for (const std::string& each : exclusions_in_manifest(std::string_view(text).substr(bundle_manifest::magic.size())))
        all["--exclude"].push_back(each);
    return all;
}

/// Gives the name and the job their stored forms. Throws if they or the rule are not valid.
covey::task<void> adopt_schedule(const caller& who, std::string& name, const schedule_rule& rule, job_spec& spec) {
    auto& records = state_service<record_store>();
    spec.id = scheduled_job_id(name, 0);
    name = who.own(name);
    check_record_name(name);
    try {
        cron_expression(rule.cron).next_after(0, time_zone(rule.zone));
    } catch (const std::runtime_error&) {
        const failure_report why = current_failure();
        throw_failure(failure_code::bad_argument, why.cause, why.remedy);
    }
    spec = adopt_spec(who, std::move(spec));
    check_job_spec(spec);
    co_await require_shares(records, spec);
    co_await state_service<secret_store>().reveal(spec.settings.secrets);
}

}  // namespace

bool is_manual_run(std::string_view job, const std::string& schedule) {
    const std::string prefix = schedule + manual_infix;
    return job.starts_with(prefix) && job.size() == prefix.size() + manual_digits;
}

covey::task<bool> erase_schedule(record_store& records, const std::string& name) {
    return overwrite_records(records, {{schedule_key(name), {}}, {pinned_files_prefix + schedule_key(name), {}}});
}

covey::task<void> run_schedules(job_service& service) {
    const std::string prefix(schedules_prefix);
    std::map<std::string, std::string> reported;  // the last failure of each schedule
    for (;;) {
        co_await covey::schedule_after(periodic_pause(std::chrono::milliseconds(500)));
        const record_store& store = service.records();
        if (!store.status().is_leader) continue;
        const record_map all = store.local_copy(prefix);
        std::erase_if(reported, [&](const auto& each) { return !all.contains(each.first); });
        for (const auto& each : all) {
            try {
                const schedule_record schedule = decode_schedule(each.second.value);
                const std::string name = each.first.substr(prefix.size());
                if (decode_job(schedule.job).spec.settings.is_paused) continue;
                if (is_due(schedule.rule, schedule.progress, wall_clock_ms() / 1000)) co_await advance_schedule(service, name);
                reported.erase(each.first);
            } catch (const std::exception& e) {
                if (std::exchange(reported[each.first], e.what()) != e.what())
                    std::fprintf(stderr, "%s: %s\n", each.first.c_str(), e.what());
            }
        }
    }
}

covey::task<std::optional<stored_request>> tell_stored_request(covey::context& ctx, std::string name, bool is_schedule) {
    const caller who = require_submitter(ctx);
    auto& service = state_service<job_service>();
    name = who.own(name);
    std::optional<job_record> job;
    schedule_rule rule;
    if (is_schedule) {
        const record stored = co_await service.records().get(schedule_key(name));
        if (stored.version != 0) job = decode_job(decode_schedule(stored.value).job);
        if (stored.version != 0) rule = decode_schedule(stored.value).rule;
    } else {
        job = co_await service.find(name);
    }
    if (!job) co_return std::nullopt;
    const auto add_sources = [&] { job->spec.settings.sources = sources_of_bundle(service.files().store(), job->spec); };
    if (!job->spec.settings.contents) co_await covey::blocking(add_sources);
    co_return stored_request{show_job(who, std::move(*job)).spec, rule};
}

covey::task<bool> pause_schedule(covey::context& ctx, std::string name, bool pauses) {
    constexpr int max_attempts = 10;
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    name = who.own(name);
    const std::string key = schedule_key(name);
    for (int attempt = 0; attempt < max_attempts; ++attempt) {
        const record stored = co_await records.get(key);
        if (stored.version == 0) co_return false;
        schedule_record schedule = decode_schedule(stored.value);
        job_record job = decode_job(schedule.job);
        if (std::exchange(job.spec.settings.is_paused, pauses) == pauses) {
            if (attempt != 0) audit(who, pauses ? "schedule pause" : "schedule resume", name);
            co_return true;
        }
        schedule.job = encode_job(job);
        schedule.progress.pending = 0;
        schedule.progress.handled = std::max(schedule.progress.handled, wall_clock_ms() / 1000);
        co_await records.put(key, stored.version, encode_schedule(schedule));
    }
    throw_failure(failure_code::timed_out, "the record store did not confirm the change", "try again");
}

covey::task<void> check_schedule(covey::context& ctx, std::string name, schedule_rule rule, job_spec spec) {
    const caller who = require_submitter(ctx);
    co_await adopt_schedule(who, name, rule, spec);
}

covey::task<std::int64_t> add_schedule(covey::context& ctx, std::string name, schedule_rule rule, job_spec spec) {
    const caller who = require_submitter(ctx);
    auto& service = state_service<job_service>();
    co_await adopt_schedule(who, name, rule, spec);
    const std::string key = schedule_key(name);
    job_record job;
    job.spec = std::move(spec);
    const std::vector<std::string> files = files_of(job.spec);
    co_await service.files().replicate(files);

    const std::string prefix(schedules_prefix);
    const record_map all = co_await service.records().list(prefix);
    if (count_records_of(owner_in(name), all, prefix) >= max_schedules && !all.contains(key))
        throw_failure(failure_code::overloaded, "there are 256 schedules already", "remove some");
    schedule_record schedule{rule, {}, {}};
    if (all.contains(key)) {
        const schedule_record replaced = decode_schedule(all.at(key).value);
        schedule.progress = replaced.progress;
        job.spec.settings.setbacks = decode_job(replaced.job).spec.settings.setbacks;
        job.spec.settings.is_paused = decode_job(replaced.job).spec.settings.is_paused;
    }
    schedule.job = encode_job(job);
    schedule.progress.handled = std::max(schedule.progress.handled, wall_clock_ms() / 1000);
    co_await overwrite_records(service.records(), {{key, encode_schedule(schedule)}, {pinned_files_prefix + key, pin_list(files)}});
    audit(who, all.contains(key) ? "schedule replace" : "schedule add", name, rule.cron);
    co_return next_firing_of(schedule);
}

covey::task<std::string> run_schedule(covey::context& ctx, std::string name, std::string by, bool is_forced) {
    const caller who = require_submitter(ctx);
    auto& service = state_service<job_service>();
    name = who.own(name);
    const record stored = co_await service.records().get(schedule_key(name));
    if (stored.version == 0)
        throw_failure(failure_code::not_found, "there is no schedule " + who.shown(name), "`peerd schedule list` lists them");
    const schedule_record schedule = decode_schedule(stored.value);
    const std::string previous = co_await unfinished_run(service.records(), name, 0);
    if (!previous.empty() && !is_forced && schedule.rule.overlap != overlap_policy::allow)
        throw_failure(failure_code::conflict, "job " + who.shown(previous) + " of this schedule has not ended",
                      "wait for it, or add --force");
    job_spec spec = decode_job(schedule.job).spec;
    spec.id = name + manual_infix + covey::util::to_hex(random_id(), manual_digits);
    if (who.is_user) by = who.name;
    spec.by = std::move(by);
    co_await service.submit(spec);
    audit(who, "schedule run", name, who.shown(spec.id));
    co_return who.shown(spec.id);
}

covey::task<bool> remove_schedule(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    name = who.own(name);
    const bool has_existed = co_await erase_schedule(state_service<record_store>(), name);
    if (has_existed) audit(who, "schedule remove", name);
    co_return has_existed;
}

covey::task<std::vector<schedule_summary>> list_schedules(covey::context& ctx) {
    const std::string prefix(schedules_prefix);
    const caller who = require_submitter(ctx);
    const record_map all = co_await state_service<record_store>().list(prefix);
    std::vector<schedule_summary> summaries;
    summaries.reserve(all.size());
    for (const auto& each : all) {
        const std::string name = each.first.substr(prefix.size());
        if (!who.owns(name)) continue;
        schedule_summary& summary = summaries.emplace_back();
        summary.name = who.shown(name);
        try {
            const schedule_record schedule = decode_schedule(each.second.value);
            summary = {summary.name, schedule.rule, schedule.progress, decode_job(schedule.job).spec.argv.at(0), next_firing_of(schedule)};
            summary.job = show_job(who, decode_job(schedule.job)).spec;
            for (std::string& variable : summary.job.environment) variable = variable_name(variable);
            const std::string last = scheduled_job_id(name, schedule.progress.started);
            const std::optional<job_record> job = co_await state_service<job_service>().find(last);
            if (job) summary.last_result = phase_name(job->phase);
            if (schedule.progress.pending == 0) continue;
            job_spec spec = decode_job(schedule.job).spec;
            spec.id = scheduled_job_id(name, schedule.progress.pending);
            if (is_array(spec)) begin_array(spec, nullptr);
            co_await state_service<job_service>().check_admission(spec);
        } catch (const covey::error&) {
            // The records do not answer just now.
        } catch (const std::exception& e) {
            summary.next = 0;
            summary.program = words_of(e);  // it must not hide the others
        }
    }
    co_return summaries;
}

}  // namespace peerd

template struct covey::expose<peerd::tell_stored_request>;
template struct covey::expose<peerd::pause_schedule>;
template struct covey::expose<peerd::add_schedule>;
template struct covey::expose<peerd::check_schedule>;
template struct covey::expose<peerd::run_schedule>;
template struct covey::expose<peerd::remove_schedule>;
template struct covey::expose<peerd::list_schedules>;
