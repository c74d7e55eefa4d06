// `peerd schedule`.
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/records/record_changes.hpp>

#include <cstdio>

namespace peerd {

namespace {

/// In the order of the enumerations.
const std::vector<std::string> missed_policy_names = {"once", "skip"};
const std::vector<std::string> overlap_policy_names = {"skip", "queue", "allow"};

struct schedule_options : client::schedule_request {
    bool is_dry_run = false;
    bool is_forced = false;
    bool detaches = false;
    bool accepts_all_starts = false;
};

/// Returns "2026-03-29T01:00Z".
std::string firing_text(std::int64_t firing) { return utc_time_of(firing).substr(0, 16) + "Z"; }

template <class Policy>
void add_policy_option(CLI::App& command, const char* name, Policy& policy, const std::vector<std::string>& names, const char* help) {
    const auto keep = [&policy, &names](const std::string& text) {
        policy = static_cast<Policy>(std::ranges::find(names, text) - names.begin());
    };
    keep(names[0]);
    command.add_option_function<std::string>(name, keep, help)->check(CLI::IsMember(names))->default_str(names[0]);
}

int run_schedule_add(schedule_options options, const CLI::App& command) {
    options.argv = program_arguments(command);
    options.job.given = given_options(command);
    observer looking(options.job.mesh, "peerd-schedule");
    if (options.is_dry_run) return report_dry_run(client::check(looking, options), false);
    refuse_unread_input(options.job);
    const client::stored_schedule stored = client::store_schedule(looking, options);
    if (stored.has_replaced)
        tell_user("the schedule ", options.name, " existed, and ",
                  options.job.replaces ? "is replaced" : "keeps the options that you have not named");
    std::printf("schedule %s fires next at %s\n", options.name.c_str(), firing_text(stored.next).c_str());
    return worked;
}

int run_schedule_list(const mesh_options& options) {
    observer looking(options, "peerd-schedule");
    result_table all({"SCHEDULE", "CRON", "ZONE", "PROGRAM", "NEXT", "LAST JOB", "RESULT", "LAST SKIPPED"});
    all.objects = result_json(client::all_schedules(looking));
    for (const nlohmann::json& each : all.objects) {
        all.rows.emplace_back();
        for (const char* const key : {"name", "cron", "zone", "program", "next", "last_job", "last_result", "last_skipped"})
            all.rows.back().push_back(each.at(key).is_null() ? "-" : printable(each.at(key).get<std::string>()));
        if (each.at("paused")) all.rows.back().at(4) = "paused";
    }
    all.print(options.json);
    for (const nlohmann::json& each : all.objects) {
        if (each.at("next").is_null())
            warn_user("the schedule ", each.at("name").get<std::string>(), " does not fire: ", each.at("program").get<std::string>());
    }
    return worked;
}

int run_schedule_now(const schedule_options& options) {
    const mesh_options& mesh = options.job.mesh;
    observer looking(mesh, "peerd-schedule", following_members());
    const std::string id = client::fire_schedule(looking, options.name, options.is_forced);
    if (options.detaches) {
        std::puts(id.c_str());
        return worked;
    }
    tell_user("submitted job ", id, "; it outlives this command");
    const log_hold hold(looking, id);
    return report_job_end(
        wait_for_job(looking, mesh, id, log_options{.tail = {}, .hold = hold.number(), .accepts_all_starts = options.accepts_all_starts}),
        false);
}

template <bool Pauses>
int run_schedule_pause(const schedule_options& options) {
    observer looking(options.job.mesh, "peerd-schedule");
    client::set_schedule_paused(looking, options.name, Pauses);
    return worked;
}

int run_schedule_remove(const schedule_options& options) {
    observer looking(options.job.mesh, "peerd-schedule");
    client::delete_schedule(looking, options.name);
    return worked;
}

}  // namespace

nlohmann::json result_json(const schedule_summary& schedule) {
    const schedule_progress& progress = schedule.progress;
    const auto unless_zero = [](std::int64_t time, const std::string& text) { return time != 0 ? nlohmann::json(text) : nlohmann::json(); };
    return {{"name", schedule.name},
            {"cron", schedule.rule.cron},
            {"zone", schedule.rule.zone},
            {"missed", missed_policy_names.at(static_cast<std::size_t>(schedule.rule.missed))},
            {"overlap", overlap_policy_names.at(static_cast<std::size_t>(schedule.rule.overlap))},
            {"program", schedule.program},
            {"next", unless_zero(schedule.next, firing_text(progress.pending != 0 ? progress.pending : schedule.next))},
            {"last_job", unless_zero(progress.started, scheduled_job_id(schedule.name, progress.started))},
            {"last_result", schedule.last_result.empty() ? nlohmann::json() : nlohmann::json(schedule.last_result)},
            {"paused", schedule.job.settings.is_paused},
            {"variables", schedule.job.environment},
            {"secrets", schedule.job.settings.secrets},
            {"volumes", schedule.job.settings.volumes},
            {"last_skipped", unless_zero(progress.skipped, firing_text(progress.skipped))}};
}

void add_request_options(CLI::App& command, client::schedule_request& request) {
    add_value(command, "--name", "NAME", request.name, "Name, with which the ids of its jobs begin")
        ->required()
        ->check(check_by(check_record_name));
    add_value(command, "--cron", "EXPRESSION", request.rule.cron,
              "Minute, hour, day of month, month and weekday, e.g. '30 2 * * *'; a new schedule needs it")
        ->check(check_by([](const std::string& text) { return cron_expression(text); }));
    add_value(command, "--zone", "NAME", request.rule.zone, "Time zone, e.g. Europe/Berlin")->capture_default_str();
    add_policy_option(command, "--missed", request.rule.missed, missed_policy_names,
                      "After downtime, run the latest missed firing once, or none");
    add_policy_option(command, "--overlap", request.rule.overlap, overlap_policy_names,
                      "What happens to a firing while the previous job has not ended");
    command.add_flag("--replace", request.job.replaces, "If the schedule exists, drop the options that are not given again");
    add_submit_options(command, request.job);
    add_result_options(command, request.job.spec.settings);
}

void add_schedules(command_line& line) {
    CLI::App& group = line.add_group("schedule", "Submit jobs at the times of a cron expression");
    auto [add, added] =
        line.add<schedule_options>(group, "add", "Add or update a schedule; the program follows the options", run_schedule_add);
    add_request_options(add, added);
    add_dry_run_option(add, added.is_dry_run);
    add_mesh_options(add, added.job.mesh);

    auto [list, listed] = line.add<mesh_options>(group, "list", "List the schedules", run_schedule_list);
    add_mesh_options(list, listed, "a JSON array");

    const auto add_named = [&](const char* name, const char* help, int (*run)(const schedule_options&)) {
        const auto named = line.add<schedule_options>(group, name, help, run);
        named.syntax.add_option("name", named.options.name, "Name of the schedule")->required()->check(check_by(check_record_name));
        return named;
    };
    auto [run, started] = add_named("run", "Submit a schedule's job now, and print its output", run_schedule_now);
    run.add_flag("-d,--detach", started.detaches, "Print the job's id and return once it is recorded");
    run.add_flag("--force", started.is_forced, "Run it even if its previous job has not ended");
    add_all_starts_option(run, started.accepts_all_starts);
    add_mesh_options(run, started.job.mesh);

    for (const auto& [command, chosen] :
         {add_named("pause", "Keep a schedule from firing; its running jobs go on", run_schedule_pause<true>),
          add_named("resume", "Let a paused schedule fire again, from now on", run_schedule_pause<false>),
          add_named("remove", "Remove a schedule; its running jobs go on", run_schedule_remove)})
        add_mesh_options(command, chosen.job.mesh);
}

}  // namespace peerd
