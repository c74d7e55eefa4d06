#include <peerd/apps/schedules.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/record_changes.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <ctime>

namespace peerd {

/// What `peerd schedule list` shows.
struct schedule_summary {
    std::string name;
    schedule_rule rule;
    schedule_progress progress;
    std::string program;
    std::int64_t next = 0;
};

namespace {

constexpr std::size_t max_schedules = 256;

std::string schedule_key(const std::string& name) {
    check_record_name(name);
    return std::string(schedules_prefix) + name;
}

/// A deposed leader may run this too: its writes fail, and what it submits was stored as pending.
covey::task<void> advance_schedule(std::string name) {
    job_service& service = job_service::here();
    const std::string key = schedule_key(name);
    const record stored = co_await service.records().get(key);
    if (stored.version == 0) co_return;
    schedule_record schedule = decode_schedule(stored.value);
    const std::string previous_id = scheduled_job_id(name, schedule.progress.started);
    const std::optional<job_record> previous = co_await service.find(previous_id);
    const schedule_step step = step_schedule(schedule.rule, schedule.progress, wall_ms() / 1000, previous && !previous->has_ended());
    if (step.next == schedule.progress) co_return;
    if (step.submits) {
        job_spec spec = decode_job(schedule.job).spec;
        spec.id = scheduled_job_id(name, step.next.started);
        co_await service.submit(spec);
    }
    schedule.progress = step.next;
    const std::optional<std::string> value = encode_schedule(schedule);
    co_await service.records().put(key, stored.version, value);
}

covey::task<void> run_schedules() {
    const std::string prefix(schedules_prefix);
    std::map<std::string, std::string> reported;  // the last failure of each schedule
    for (;;) {
        co_await covey::schedule_after(std::chrono::milliseconds(500));
        const record_store& store = record_store::here();
        if (!store.status().is_leader) continue;
        const record_map all = store.local_copy(prefix);
        std::erase_if(reported, [&](const auto& each) { return !all.contains(each.first); });
        for (const auto& each : all) {
            try {
                const schedule_record schedule = decode_schedule(each.second.value);
                const std::string name = each.first.substr(prefix.size());
                if (is_due(schedule.rule, schedule.progress, wall_ms() / 1000)) co_await advance_schedule(name);
                reported.erase(each.first);
            } catch (const std::exception& e) {
                if (std::exchange(reported[each.first], e.what()) != e.what())
                    std::fprintf(stderr, "%s: %s\n", each.first.c_str(), e.what());
            }
        }
    }
}

}  // namespace

// ---- Remote functions

/// Returns the next firing. A schedule that is replaced keeps its progress, so that no firing runs twice or overlaps unnoticed.
covey::task<std::int64_t> add_schedule(covey::context& ctx, std::string name, schedule_rule rule, job_spec spec) {
    job_service& service = job_service::for_deployer(ctx);
    const std::string key = schedule_key(name);
    const cron_expression cron(rule.cron);
    const time_zone zone(rule.zone);
    job_record job;
    job.spec = std::move(spec);
    job.spec.id = scheduled_job_id(name, 0);
    check_job_spec(job.spec);
    co_await reveal_secrets(secrets_of(job.spec));
    std::vector<std::string> files = job.spec.blobs;
    files.push_back(job.spec.program);
    co_await service.replicate(files);

    const std::string prefix(schedules_prefix);
    const record_map all = co_await service.records().list(prefix);
    if (all.size() >= max_schedules && !all.contains(key)) throw std::runtime_error("there are 256 schedules already; remove some");
    schedule_record schedule{rule, {}, encode_job(job)};
    if (all.contains(key)) schedule.progress = decode_schedule(all.at(key).value).progress;
    schedule.progress.handled = std::max(schedule.progress.handled, wall_ms() / 1000);
    record_changes changes;
    changes[key] = encode_schedule(schedule);
    changes[pinned_files_prefix + key] = pin_list(files);
    co_await overwrite_records(changes);
    co_return cron.next_after(schedule.progress.handled, zone);
}

covey::task<bool> remove_schedule(covey::context& ctx, std::string name) {
    job_service::for_deployer(ctx);
    record_changes changes;
    changes[schedule_key(name)] = std::nullopt;
    changes[pinned_files_prefix + schedule_key(name)] = std::nullopt;
    co_return co_await overwrite_records(changes);
}

covey::task<std::vector<schedule_summary>> list_schedules(covey::context& ctx) {
    const std::string prefix(schedules_prefix);
    const record_map all = co_await job_service::for_deployer(ctx).records().list(prefix);
    std::vector<schedule_summary> summaries;
    summaries.reserve(all.size());
    for (const auto& each : all) {
        const schedule_record schedule = decode_schedule(each.second.value);
        const std::int64_t next = cron_expression(schedule.rule.cron).next_after(schedule.progress.handled, time_zone(schedule.rule.zone));
        summaries.push_back(
            {each.first.substr(prefix.size()), schedule.rule, schedule.progress, decode_job(schedule.job).spec.argv.at(0), next});
    }
    co_return summaries;
}

namespace {

/// In the order of the enumerations.
const std::vector<std::string> missed_policy_names = {"once", "skip"};
const std::vector<std::string> overlap_policy_names = {"skip", "queue", "allow"};

struct schedule_options {
    submit_options job;
    std::string name;
    schedule_rule rule;
    std::string missed = "once";
    std::string overlap = "skip";
};

std::string firing_text(std::time_t firing) {
    std::tm parts{};
    gmtime_r(&firing, &parts);
    char text[64];
    return {text, std::strftime(text, sizeof text, "%Y-%m-%dT%H:%MZ", &parts)};
}

int run_schedule_add(const schedule_options& options, const CLI::App& command) {
    const std::optional<std::vector<std::string>> argv = program_arguments(command);
    if (!argv) return misused;
    const auto index_of = [](const auto& names, const std::string& name) {
        return std::find(names.begin(), names.end(), name) - names.begin();
    };
    schedule_rule rule = options.rule;
    rule.missed = static_cast<missed_policy>(index_of(missed_policy_names, options.missed));
    rule.overlap = static_cast<overlap_policy>(index_of(overlap_policy_names, options.overlap));
    observer looking(options.job.mesh, "peerd-schedule");
    const covey::peer_id daemon = find_state_daemon(looking);
    try {
        const job_spec spec = prepare_spec(looking, daemon, options.job, *argv);
        const std::int64_t next = looking.self().run(looking.self().remote(covey::on(daemon), add_schedule, options.name, rule, spec));
        std::printf("schedule %s fires next at %s\n", options.name.c_str(), firing_text(next).c_str());
        return worked;
    } catch (const start_failure& failure) {
        throw std::runtime_error(failure.what);
    }
}

int run_schedule_list(const mesh_options& options) {
    observer looking(options, "peerd-schedule");
    const auto all = looking.self().run(looking.self().remote(covey::on(find_state_daemon(looking)), list_schedules));
    std::vector<std::vector<std::string>> rows{{"SCHEDULE", "CRON", "ZONE", "PROGRAM", "NEXT", "LAST JOB", "LAST SKIPPED"}};
    nlohmann::json json = nlohmann::json::array();
    for (const schedule_summary& each : all) {
        const schedule_progress& progress = each.progress;
        const std::string last = progress.started != 0 ? scheduled_job_id(each.name, progress.started) : "-";
        const std::string skipped = progress.skipped != 0 ? firing_text(progress.skipped) : "-";
        const std::string next = firing_text(progress.pending != 0 ? progress.pending : each.next);
        const auto or_null = [](const std::string& text) { return text == "-" ? nlohmann::json() : nlohmann::json(text); };
        rows.push_back({each.name, printable(each.rule.cron), each.rule.zone, printable(each.program), next, last, skipped});
        json.push_back({{"name", each.name},
                        {"cron", each.rule.cron},
                        {"zone", each.rule.zone},
                        {"missed", missed_policy_names.at(static_cast<std::size_t>(each.rule.missed))},
                        {"overlap", overlap_policy_names.at(static_cast<std::size_t>(each.rule.overlap))},
                        {"program", each.program},
                        {"next", next},
                        {"last_job", or_null(last)},
                        {"last_skipped", or_null(skipped)}});
    }
    if (options.json) {
        print_json(json);
    } else {
        print_columns(rows);
    }
    return worked;
}

int run_schedule_remove(const schedule_options& options) {
    observer looking(options.job.mesh, "peerd-schedule");
    if (looking.self().run(looking.self().remote(covey::on(find_state_daemon(looking)), remove_schedule, options.name))) return worked;
    throw std::runtime_error("there is no schedule " + options.name);
}

}  // namespace

void add_schedules(command_line& line) {
    CLI::App& group = *line.app.add_subcommand("schedule", "Submit jobs at the times of a cron expression");
    group.require_subcommand(1);
    const auto run_add = [&group](const schedule_options& options) { return run_schedule_add(options, *group.get_subcommand("add")); };
    auto [add, added] = line.add<schedule_options>(group, "add", "Add or replace a schedule; the program follows the options", run_add);
    add.add_option("--name", added.name, "Name, with which the ids of its jobs begin")
        ->type_name("NAME")
        ->required()
        ->check(check_by(check_record_name));
    add.add_option("--cron", added.rule.cron, "Minute, hour, day of month, month and weekday, e.g. '30 2 * * *'")
        ->type_name("EXPRESSION")
        ->required()
        ->check(check_by([](const std::string& text) { return cron_expression(text); }));
    add.add_option("--zone", added.rule.zone, "Time zone, e.g. Europe/Berlin")->type_name("NAME")->capture_default_str();
    add.add_option("--missed", added.missed, "After downtime, run the latest missed firing once, or none")
        ->check(CLI::IsMember(missed_policy_names))
        ->capture_default_str();
    add.add_option("--overlap", added.overlap, "What happens to a firing while the previous job has not ended")
        ->check(CLI::IsMember(overlap_policy_names))
        ->capture_default_str();
    add_submit_options(add, added.job);

    auto [list, listed] = line.add<mesh_options>(group, "list", "List the schedules", run_schedule_list);
    add_json_option(list, listed.json, "a JSON array");
    add_mesh_options(list, listed);

    auto [remove, removed] = line.add<schedule_options>(group, "remove", "Remove a schedule; its running jobs go on", run_schedule_remove);
    remove.add_option("name", removed.name, "Name of the schedule")->required()->check(check_by(check_record_name));
    add_mesh_options(remove, removed.job.mesh);
}

void install_schedules(job_service& service) { service.add_background_task(run_schedules); }

}  // namespace peerd

template struct covey::expose<peerd::add_schedule>;
template struct covey::expose<peerd::remove_schedule>;
template struct covey::expose<peerd::list_schedules>;
