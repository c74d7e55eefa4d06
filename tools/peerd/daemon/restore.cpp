#include <peerd/daemon/restore.hpp>

#include <peerd/access/accounts.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_files.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/records/record_database.hpp>
#include <peerd/storage/storage_identity.hpp>
#include <peerd/storage/volume_retention.hpp>

#include <cstdio>
#include <filesystem>

namespace peerd {

namespace {

constexpr const char* restored_reason = "restored from a backup; `peerd rerun` releases it";

record_map records_below(const record_map& records, std::string_view prefix) {
    record_map found;
    copy_records(records, std::string(prefix), found);
    return found;
}

void warn_of_restored(const char* what, const std::vector<std::string>& names, std::size_t max_named = 100) {
    if (!names.empty()) std::fprintf(stderr, "peerd: warning: %s: %s\n", what, list_of_names(names, max_named).c_str());
}

bool has_access(const record& of_account) try { return !decode_account(of_account.value).is_removed(); } catch (const std::runtime_error&) {
    return false;  // as the daemons see it
}

std::vector<std::string> names_with_access(const record_map& records) {
    std::vector<std::string> names;
    for (const auto& [key, stored] : records_below(records, accounts_prefix)) {
        if (has_access(stored)) names.push_back(key.substr(std::string_view(accounts_prefix).size()));
    }
    return names;
}

/// Only the administrator knows of removals that the records lack. Applies those to `records` too, with their schedules and apps.
std::vector<record_change> repeat_removals(const std::vector<std::string>& names, const std::string& own, std::uint64_t version,
                                           record_map& records) {
    std::vector<record_change> changes;
    for (const std::string& name : names) {
        if (name == own || !covey::net::parse_certified_name("covey:peer/" + name))
            throw_failure(failure_code::bad_argument, "--removed " + printable(name) + " names this machine, or no account");
        const std::string key = accounts_prefix + name;
        account removed = records.contains(key) && has_access(records[key]) ? decode_account(records[key].value) : account();
        records[key] = {version, encode_account({removed.role, {}, removed.added_ms, wall_clock_ms()})};
        changes.push_back({key, version, records[key].value});
        for (const std::string_view kind : {schedules_prefix, apps_prefix, rollouts_prefix}) {
            for (const auto& each : records_below(records, std::string(kind) + with_owner(name, ""))) {
                changes.insert(changes.end(), {{each.first, 0, {}}, {pinned_files_prefix + each.first, 0, {}}});
                records.erase(each.first);
            }
        }
    }
    warn_of_restored("these have access even if they were removed later; repeat `peerd remove` for any that were",
                     names_with_access(records), SIZE_MAX);
    return changes;
}

/// Returns their ids. The tasks of running batches wait again.
std::vector<std::string> suspend_restored_jobs(const record_map& active, std::vector<record_change>& changes) {
    const std::int64_t now_ms = wall_clock_ms();
    std::map<std::string, job_record> jobs;
    for (job_record& job : decode_jobs(active)) {
        if (!is_replica_id(job.spec.id)) jobs[job.spec.id] = job;
    }
    for (auto& [id, batch] : jobs) {
        const auto array = is_batch_id(id) ? jobs.find(array_of_batch(id)) : jobs.end();
        if (array != jobs.end()) end_batch(array->second, batch, std::nullopt, batch.started_ms);
    }
    std::vector<std::string> suspended;
    for (auto& [id, job] : jobs) {
        changes.push_back({active_jobs_prefix + id, 0, {}});
        if (is_batch_id(id)) continue;
        set_usage_rate(job, {}, job.spec.settings.history.usage.value_or(usage_meter()).at_ms);
        if (job.stopped_by.empty()) {
            finish_job(job, job_phase::suspended, suspended_exit_code, restored_reason, now_ms);
            suspended.push_back(id);
        } else {
            finish_stopped_job(job, now_ms);
        }
        changes.push_back({ended_jobs_prefix + id, active.at(active_jobs_prefix + id).version, encode_job(job)});
    }
    return suspended;
}

/// The latest firing that the backup has not seen may have run since. It becomes a suspended job, whose id is added to `suspended`.
void suspend_due_firings(const record_map& records, std::vector<record_change>& changes, std::vector<std::string>& suspended) {
    const std::int64_t now_ms = wall_clock_ms();
    for (const auto& [key, stored] : records_below(records, schedules_prefix)) {
        try {
            schedule_record schedule = decode_schedule(stored.value);
            schedule_progress& progress = schedule.progress;
            if (decode_job(schedule.job).spec.settings.is_paused) continue;
            const auto last =
                cron_expression(schedule.rule.cron).last_between(progress.handled, now_ms / 1000, time_zone(schedule.rule.zone));
            for (const std::int64_t firing : {std::exchange(progress.pending, 0), last.value_or(0)}) {
                job_record job = decode_job(schedule.job);
                const std::string& id = job.spec.id = scheduled_job_id(key.substr(schedules_prefix.size()), firing);
                if (firing == 0 || records.contains(active_jobs_prefix + id) || records.contains(ended_jobs_prefix + id)) continue;
                if (is_array(job.spec)) begin_array(job.spec, nullptr);
                job.submission = random_id();
                job.submitted_ms = now_ms;
                begin_job_history(job);
                finish_job(job, job_phase::suspended, suspended_exit_code, restored_reason, now_ms);
                changes.push_back({ended_jobs_prefix + id, stored.version, encode_job(job)});
                suspended.push_back(id);
                progress.started = firing;
            }
            progress.handled = last.value_or(progress.handled);
            changes.push_back({key, stored.version, encode_schedule(schedule)});
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: warning: %s may repeat its last firing: %s\n", printable(key).c_str(), e.what());
        }
    }
}

}  // namespace

void prepare_restore(const state_options& options, bool has_key, const covey::net::certificate_files& certificates) {
    const std::string& directory = options.directory;
    if (!std::filesystem::exists(directory + "/state.db")) return;
    record_database database(directory + "/state.db", 0);
    const replica_header header = database.load_header();
    if (header.last.index == 0 || (header.voters.size() == 1 && options.removed.empty())) return;
    const bool is_backup = header.voters.empty();
    if (is_backup && !has_key && certificates.empty())
        throw_failure(failure_code::failed, "a backup has no keys",
                      "for a cluster of `peerd init`, copy the first machine's `cluster` folder into " + directory +
                          ", and otherwise give the cluster's --key-file or certificates");
    record_map records = database.load_records();
    std::vector<record_change> changes;
    if (!certificates.empty())
        changes = repeat_removals(options.removed, covey::net::certificate::load(certificates)->name().name, header.last.index, records);
    const auto save = [&](const record_map& accounts) {
        if (!accounts.empty()) save_known_accounts(directory, accounts);
        if (!database.save(header, changes, false)) throw std::runtime_error("cannot write to " + directory + ": " + database.last_error());
    };
    if (!is_backup) return save(records_below(records, accounts_prefix));
    std::vector<std::string> jobs = suspend_restored_jobs(records_below(records, active_jobs_prefix), changes);
    suspend_due_firings(records, changes, jobs);
    bool has_suspended = false;
    for (const auto& [key, stored] : records) {
        if (key.starts_with(expiry_records)) changes.push_back({key, 0, {}});  // its volume may have been kept since
        if (!key.starts_with(secrets_prefix) && !key.starts_with(shares_prefix) && !key.starts_with(retention_records)) continue;
        changes.insert(changes.end(), {{key, 0, {}}, {suspended_prefix + key, stored.version, stored.value}});
        has_suspended = true;
    }
    // The storage may have been lost too.
    for (const auto& each : records_below(records, storage_ids_prefix)) changes.push_back({each.first, 0, {}});
    // Elsewhere, certificates are issued by hand and have no accounts.
    record_map accounts = records_below(records, accounts_prefix);
    const bool invites_everybody = !accounts.empty() && std::filesystem::exists(directory + "/cluster/authority.key");
    if (invites_everybody) {
        const std::string key = std::string(accounts_prefix) + unknown_people;
        accounts[key] = {header.last.index, encode_account({{}, {}, 0, wall_clock_ms()})};
        changes.push_back({key, accounts[key].version, accounts[key].value});
    }
    save(accounts);

    std::vector<std::string> started;
    for (const auto& [key, stored] : records) {
        const std::string name = key.substr(key.find('/') + 1);
        if (key.starts_with(schedules_prefix)) started.push_back("schedule " + name);
        if (key.starts_with(apps_prefix)) started.push_back("app " + name);
    }
    warn_of_restored("these jobs may have ended since the backup, and are held until `peerd rerun ID`", jobs);
    if (has_suspended)
        std::fputs("peerd: secrets, shares and retentions may have changed since the backup, and are suspended; see `peerd confirm`\n",
                   stderr);
    if (invites_everybody) std::fputs("peerd: people who were invited since the backup need a new invitation\n", stderr);
    warn_of_restored("these are active again even if they were removed since the backup", started);
}

}  // namespace peerd
