#include <peerd/jobs/job_service.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/user_jobs.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/launch/output.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>

namespace peerd {

namespace {

constexpr std::size_t max_alike_jobs = 1000, max_jobs_of_owner = 2000, max_active_jobs = 20'000;
constexpr int record_attempts_max = 20;

/// A resumed job keeps its storage, its logs, its cost and the order of its tokens.
void inherit_job_history(job_record& job, const job_record& ended) {
    job.token = ended.token;
    job.shares = ended.shares;
    job.spec.settings.history = ended.spec.settings.history;
}

/// Those that the commands make up.
bool is_random_job_id(std::string_view id) {
    constexpr std::size_t prefix_bytes = 4, digits = 10;
    return (id.starts_with("job-") || id.starts_with("run-")) && id.size() == prefix_bytes + digits &&
           id.find_first_not_of("0123456789abcdef", prefix_bytes) == id.npos;
}

/// A job's record under either prefix.
struct stored_job {
    std::uint64_t version = 0;
    std::optional<job_record> job;
};

covey::task<stored_job> read_job(record_store& records, const std::string& id) {
    check_job_id(id);
    record_request request;
    request.keys = {active_jobs_prefix + id, ended_jobs_prefix + id};
    const record_result result = co_await records.execute(std::move(request));
    stored_job found;
    for (const auto& [key, stored] : result.records) found = {stored.version, decode_job(stored.value)};
    co_return found;
}

/// A sweep that has filled its part of the queue keeps out neither other people nor its owner's other work.
void check_queue_limits(const job_spec& spec, const std::vector<job_record>& active) {
    const std::string owner = owner_of(spec);
    const auto kind = [](const job_spec& of) { return std::tie(of.priority, of.needs.cpus, of.needs.gpus, of.needs.memory_mib, of.where); };
    std::size_t own = 0, alike = 0;
    for (const job_record& each : active) {
        if (is_batch_id(each.spec.id) || owner_of(each.spec) != owner) continue;
        ++own;
        if (kind(each.spec) == kind(spec)) ++alike;
    }
    const std::string rest = " are queued or running", remedy = "wait for some to end, or submit many tasks as one job with --array";
    if (alike >= max_alike_jobs) throw_failure(failure_code::overloaded, "1000 such jobs of " + printable(owner) + rest, remedy);
    if (own >= max_jobs_of_owner) throw_failure(failure_code::overloaded, "2000 jobs of " + printable(owner) + rest, remedy);
    if (active.size() >= max_active_jobs) throw_failure(failure_code::overloaded, "20000 jobs" + rest, remedy);
}

/// Keeps the program's name, and so many bytes of its arguments. An ellipsis stands for more.
void shorten_arguments(std::vector<std::string>& argv, std::size_t bytes) {
    if (bytes == 0) argv.resize(1);
    for (std::size_t i = 1; i < argv.size(); bytes -= argv[i++].size() + 1) {
        if (argv[i].size() < bytes) continue;
        argv[i] = argv[i].substr(0, character_start(argv[i], bytes - std::min<std::size_t>(bytes, 1))) + "...";
        return argv.resize(i + 1);
    }
}

/// Only a resumed job can be awaited by those that it waits for.
void check_for_cycle(const job_spec& spec, const std::vector<job_record>& active) {
    std::set<std::string> awaited;
    const auto add_awaited_by = [&awaited](const job_settings& settings) {
        awaited.insert(settings.after.begin(), settings.after.end());
        if (settings.array.after_each) awaited.insert(*settings.array.after_each);
    };
    add_awaited_by(spec.settings);
    for (std::size_t known = 0; std::exchange(known, awaited.size()) != awaited.size();) {
        for (const job_record& each : active) {
            if (awaited.contains(each.spec.id)) add_awaited_by(each.spec.settings);
        }
    }
    if (awaited.contains(spec.id))
        throw_failure(failure_code::bad_argument, "--after would make job " + without_owner(spec.id) + " wait for itself");
}

covey::task<void> check_after_each(record_store& records, const job_spec& spec) {
    const std::string id = spec.settings.array.after_each.value_or("");
    const stored_job awaited = co_await read_job(records, id);
    if (!awaited.job || !is_array(awaited.job->spec))
        throw_failure(failure_code::not_found, "--after-each: no array " + without_owner(id) + " is known", "use --after for another job");
    const auto tasks_of = [](const job_spec& array) { return task_set::parse(array.settings.array.tasks.value_or("")); };
    if (task_set extra = tasks_of(spec).without(tasks_of(awaited.job->spec)); !extra.empty())
        throw_failure(failure_code::bad_argument, "--after-each: job " + without_owner(id) + " has no task " + extra.take(1).text());
}

/// Takes a list that ends with the parent, and returns the nearest ancestors that its record has.
covey::task<std::vector<std::string>> find_ancestors(record_store& records, std::vector<std::string> given) {
    constexpr std::size_t max_ancestors = 32;
    std::vector<std::string> all;
    if (given.empty()) co_return all;
    const record parent = co_await records.get(active_jobs_prefix + given.back());
    if (parent.version == 0) co_return all;
    all = decode_job(parent.value).spec.settings.ancestors;
    if (all.size() >= max_ancestors) all.erase(all.begin());
    all.push_back(given.back());
    co_return all;
}

}  // namespace

void begin_job_history(job_record& job) {
    job.token = std::max(static_cast<std::uint64_t>(std::max<std::int64_t>(job.submitted_ms, 0)), min_instance_segment);
    job.spec.settings.history.instance = std::to_string(job.token) + "-" + covey::util::to_hex(job.submission >> 32, 8);
}

std::string storage_of(const state_options& options) {
    std::string storage = options.storage.empty() ? options.directory + "/storage" : options.storage;
    if (options.storage.find("://") == std::string::npos) {
        std::filesystem::path normal;
        for (const std::filesystem::path& part : std::filesystem::absolute(storage)) {
            if (part != ".") normal /= part;
        }
        storage = normal;
    }
    if (storage.size() > 1 && storage.back() == '/') storage.pop_back();
    return storage;
}

covey::task<void> job_service::check_admission(const job_spec& spec) {
    co_await require_shares(records(), spec);
    if (spec.settings.array.after_each) co_await check_after_each(records(), spec);
    for (const std::string& each : spec.settings.after) {
        const stored_job awaited = co_await read_job(records(), each);
        if (!awaited.job || is_replica_id(each) || is_batch_id(each))
            throw_failure(failure_code::not_found, "--after: no job " + without_owner(each) + " is known",
                          "`peerd ps --all` lists the jobs");
    }
    record_request request;
    request.prefixes = {active_jobs_prefix, quotas_prefix};
    record_result found = co_await records().execute(request);
    record_map quotas(found.records.lower_bound(quotas_prefix), found.records.end());
    found.records.erase(found.records.lower_bound(quotas_prefix), found.records.end());
    const std::vector<job_record> active = decode_jobs(found.records);
    check_queue_limits(spec, active);
    check_for_cycle(spec, active);
    if (const quota limits = quota_of(decode_quotas(quotas), spec); limits.room_for(spec.needs, {}) < spec.peers) {
        throw_failure(failure_code::overloaded, "the job does not fit the quota of " + printable(owner_of(spec)) + ": " + limits.text(),
                      limits.memory_mib && spec.needs.memory_mib == 0 ? "reserve its memory with --memory-mib" : "");
    }
}

covey::task<submission> job_service::submit(job_spec spec, bool resume) {
    check_job_spec(spec);
    submission made;
    made.job.submission = random_id();
    made.job.submitted_ms = wall_clock_ms();
    co_await m_files.replicate(files_of(spec));
    spec.settings.ancestors = co_await find_ancestors(records(), spec.settings.ancestors);
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), spec.id);
        made.is_new = !found.job || found.job->submission == made.job.submission;
        if (found.job && (made.is_new || !resume || !found.job->has_ended() || found.job->phase == job_phase::succeeded)) {
            made.job = std::move(*found.job);
            co_return made;
        }
        made.job.spec = spec;
        if (found.job && is_array(found.job->spec) != is_array(spec))
            throw_failure(failure_code::conflict, "job " + without_owner(spec.id) + " had other tasks",
                          "resume it with the same, or use another --id");
        if (is_array(spec)) begin_array(made.job.spec, found.job ? &*found.job : nullptr);
        co_await check_admission(made.job.spec);
        made.job.shares.clear();
        if (found.job) {
            inherit_job_history(made.job, *found.job);
        } else {
            begin_job_history(made.job);
        }
        record_request request;
        request.writes.push_back({active_jobs_prefix + spec.id, 0, encode_job(made.job)});
        request.writes.push_back({ended_jobs_prefix + spec.id, found.version, std::nullopt});
        if ((co_await records().execute(std::move(request))).status != record_status::done) continue;
        m_on_change();
        made.is_new = true;
        co_return made;
    }
    throw_failure(failure_code::timed_out, "the job may or may not have been recorded", "submit it again with --id " + spec.id);
}

covey::task<std::optional<job_record>> job_service::find(std::string id) {
    stored_job found = co_await read_job(records(), id);
    co_return std::move(found.job);
}

covey::task<std::vector<job_record>> job_service::list(bool with_ended) {
    record_request request;
    request.prefixes.emplace_back(active_jobs_prefix);
    if (with_ended) request.prefixes.emplace_back(ended_jobs_prefix);
    co_return decode_jobs((co_await records().execute(std::move(request))).records);
}

covey::task<std::optional<job_record>> job_service::stop(std::string id, std::string by) {
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), id);
        if (!found.job || found.job->has_ended()) co_return std::nullopt;
        found.job->stopped_by = by.empty() ? "an unnamed user" : by.substr(0, 200);
        const bool is_written = co_await records().put(active_jobs_prefix + id, found.version, encode_job(*found.job));
        m_on_change();
        if (is_written) co_return std::move(found.job);
    }
    throw_failure(failure_code::conflict, "job " + id + " keeps changing", "try again");
}

covey::task<void> job_service::check_result_volumes(const job_spec& spec) {
    std::vector<std::string> names(1, output_volume_of(spec.id));
    if (is_array(spec) && !spec.settings.outputs.empty()) names.push_back(task_volume_of(spec.id));
    for (const auto& [path, name] : spec.settings.volumes) {
        if (std::ranges::count(names, name) != 0 && !spec.settings.read_only_volumes.contains(path))
            throw_failure(failure_code::conflict, "the job's results would replace what it writes to the volume " + without_owner(name),
                          "give the volume or the job another name");
    }
    if (is_random_job_id(without_owner(spec.id))) co_return;
    const std::optional<job_record> earlier = co_await find(spec.id);
    for (std::size_t i = 0; i < names.size() && !earlier; ++i) {
        bool exists = false;
        try {
            exists = co_await m_may_have_volume(names[i]);
        } catch (const std::exception&) {
            // A job that writes nothing needs no storage.
        }
        if (exists)
            throw_failure(failure_code::conflict,
                          "the volume " + without_owner(names[i]) + " exists, and this job's results would go there",
                          "use another --id, or delete it with `peerd volume remove " + without_owner(names[i]) + "`");
    }
}

covey::task<void> check_submission(covey::context& ctx, job_spec spec) {
    spec = adopt_spec(require_submitter(ctx), std::move(spec));
    check_job_spec(spec);
    co_await state_service<job_service>().check_admission(spec);
}

covey::task<submission> submit_job(covey::context& ctx, job_spec spec, bool resume) {
    const caller who = require_submitter(ctx);
    spec = adopt_spec(who, std::move(spec));
    co_await state_service<job_service>().check_result_volumes(spec);
    submission made = co_await state_service<job_service>().submit(std::move(spec), resume);
    if (made.is_new) audit(who, resume ? "job resume" : "job submit", made.job.spec.id, made.job.spec.argv.at(0));
    made.job = show_job(who, std::move(made.job));
    co_return made;
}

covey::task<std::optional<job_record>> find_job(covey::context& ctx, std::string id) {
    const caller who = require_submitter(ctx);
    id = who.own(id);
    std::optional<job_record> job = co_await state_service<job_service>().find(std::move(id));
    if (job) job = show_job(who, std::move(*job));
    co_return job;
}

covey::task<std::optional<job_record>> stop_job(covey::context& ctx, std::string id, std::string by) {
    const caller who = require_submitter(ctx);
    id = who.own(id);
    if (!who.name.empty()) by = who.name;
    std::optional<job_record> job = co_await state_service<job_service>().stop(id, std::move(by));
    if (job) audit(who, "job stop", id);
    if (job) job = show_job(who, std::move(*job));
    co_return job;
}

covey::task<bool> forget_job(covey::context& ctx, std::string id) {
    const caller who = require_submitter(ctx);
    auto& service = state_service<job_service>();
    id = who.own(id);
    const stored_job found = co_await read_job(service.records(), id);
    if (is_replica_id(id) || (found.job && !found.job->has_ended()))
        throw_failure(failure_code::conflict, "job " + who.shown(id) + " has not ended", "stop it first");
    if (found.job) {
        co_await remove_record(service.records(), ended_jobs_prefix + id);
        audit(who, "job forget", id);
    }
    co_await covey::blocking([&] {
        for (const std::string& root : {log_directory(service.options()), kept_log_directory(service.options())})
            remove_tree((root + "/").append(id));
    });
    co_return found.job.has_value();
}

covey::task<std::vector<job_record>> list_jobs(covey::context& ctx, bool with_ended) {
    const caller who = caller_of(ctx);
    constexpr std::size_t max_listed_argument_bytes = 1000;
    const bool may_deploy = !state_service<job_host>().wants_certificate() || ctx.caller_role() == covey::net::link_role::deploy;
    std::vector<job_record> jobs = co_await state_service<job_service>().list(with_ended);
    std::erase_if(jobs, [&who](const job_record& each) { return !who.owns(each.spec.id); });
    for (job_record& job : jobs) {
        job = show_job(who, std::move(job));
        const bool is_own = who.is_user || (may_deploy && (who.name.empty() || owner_of(job.spec) == who.name));
        shorten_arguments(job.spec.argv, is_own ? max_listed_argument_bytes : 0);
        job.spec.environment.clear();
        job_settings all = std::exchange(job.spec.settings, {});
        job_settings& shown = job.spec.settings;
        shown.owner = all.owner;
        shown.attachment = all.attachment;
        for (const auto count : {&array_settings::total, &array_settings::succeeded, &array_settings::failed, &array_settings::running})
            shown.array.*count = all.array.*count;
        shown.array.parallel = all.array.parallel;
        shown.array.batch = all.array.batch;
        shown.array.after_each = all.array.after_each;
        shown.after_any = all.after_any;
        if (!all.ancestors.empty()) shown.ancestors = {all.ancestors.back()};
        shown.history.usage = all.history.usage;
        shown.history.instance = all.history.instance;
        if (job.has_ended() && all.max_peers > job.spec.peers) {
            shown.max_peers = all.max_peers;
            shown.progress.peak_peers = all.progress.peak_peers;
            shown.history.daemons = std::move(all.history.daemons);
        }
        job.spec.blobs.clear();
        if (kind_of_reason(job) == reason_kind::cannot_start)
            job.reason.erase(std::min(job.reason.size(), job.reason.find(':'))).append("; its log has the cause");
    }
    co_return jobs;
}

std::string tell_job_storage(covey::context& ctx) { return given_storage(for_submitter<job_service>(ctx).options()); }

covey::task<log_page> follow_job_log(covey::context& ctx, std::string id, log_cursor from, std::optional<std::uint32_t> task,
                                     std::uint64_t hold) {
    const std::string directory = log_directory(for_submitter<job_service>(ctx).options());
    id = caller_of(ctx).own(id);
    check_job_id(id);
    state_service<job_agent>().runner.log_holds().advance(id, hold, from.segment);
    co_return co_await covey::blocking([&] { return read_job_log(directory, id, from, task); });
}

covey::task<void> hold_job_log(covey::context& ctx, std::string id, std::uint64_t hold) {
    id = require_submitter(ctx).own(id);
    check_job_id(id);
    const log_hold_table::entry held(state_service<job_agent>().runner.log_holds(), id, hold);
    const auto& host = state_service<job_host>();
    while (!host.is_closing()) co_await covey::schedule_after(std::chrono::milliseconds(250));
}

covey::task<void> set_quota(covey::context& ctx, std::string owner, quota limits) {
    auto& records = for_deployer<record_store>(ctx);
    const caller who = caller_of(ctx);
    if (owner.empty() || owner.size() > 200)
        throw_failure(failure_code::bad_argument, "a quota needs the name of an owner, as `peerd ps` shows it");
    const std::optional<std::string> value = limits.is_unlimited() ? std::nullopt : std::optional(encode_quota(limits));
    co_await overwrite_records(records, {{quotas_prefix + owner, value}});
    audit(who, limits.is_unlimited() ? "quota remove" : "quota set", owner, limits.text());
}

covey::task<quota_table> list_quotas(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    quota_table quotas = decode_quotas(co_await state_service<record_store>().list(quotas_prefix));
    const std::string applied = quotas.contains(who.name) ? who.name : all_users;
    if (who.is_user) std::erase_if(quotas, [&applied](const auto& each) { return each.first != applied; });
    co_return quotas;
}

}  // namespace peerd

template struct covey::expose<peerd::set_quota>;
template struct covey::expose<peerd::list_quotas>;
template struct covey::expose<peerd::submit_job>;
template struct covey::expose<peerd::check_submission>;
template struct covey::expose<peerd::find_job>;
template struct covey::expose<peerd::stop_job>;
template struct covey::expose<peerd::forget_job>;
template struct covey::expose<peerd::list_jobs>;
template struct covey::expose<peerd::follow_job_log>;
template struct covey::expose<peerd::hold_job_log>;
template struct covey::expose<peerd::tell_job_storage>;
