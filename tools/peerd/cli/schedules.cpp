// `peerd schedule`.
#include <peerd/apps/schedules.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/text.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/records/record_changes.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <ctime>

namespace peerd {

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
    bool is_forced = false;
    bool detaches = false;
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
        const bool replaces =
            std::ranges::count(looking.call(covey::on(daemon), list_schedules), options.name, &schedule_summary::name) != 0;
        const std::int64_t next = looking.call(covey::on(daemon), add_schedule, options.name, rule, spec);
        if (replaces) std::fprintf(stderr, "peerd: the schedule %s existed, and is replaced\n", options.name.c_str());
        std::printf("schedule %s fires next at %s\n", options.name.c_str(), firing_text(next).c_str());
        return worked;
    } catch (const start_failure& failure) {
        throw std::runtime_error(failure.what);
    }
}

int run_schedule_list(const mesh_options& options) {
    observer looking(options, "peerd-schedule");
    const auto all = looking.call(covey::on(find_state_daemon(looking)), list_schedules);
    std::vector<std::vector<std::string>> rows{{"SCHEDULE", "CRON", "ZONE", "PROGRAM", "NEXT", "LAST JOB", "LAST SKIPPED"}};
    nlohmann::json json = nlohmann::json::array();
    for (const schedule_summary& each : all) {
        const schedule_progress& progress = each.progress;
        const std::string last = progress.started != 0 ? scheduled_job_id(each.name, progress.started) : "-";
        const std::string skipped = progress.skipped != 0 ? firing_text(progress.skipped) : "-";
        const std::string next = each.next == 0 ? "-" : firing_text(progress.pending != 0 ? progress.pending : each.next);
        const auto or_null = [](const std::string& text) { return text == "-" ? nlohmann::json() : nlohmann::json(text); };
        rows.push_back({each.name, printable(each.rule.cron), each.rule.zone, printable(each.program), next, last, skipped});
        json.push_back({{"name", each.name},
                        {"cron", each.rule.cron},
                        {"zone", each.rule.zone},
                        {"missed", missed_policy_names.at(static_cast<std::size_t>(each.rule.missed))},
                        {"overlap", overlap_policy_names.at(static_cast<std::size_t>(each.rule.overlap))},
                        {"program", each.program},
                        {"next", or_null(next)},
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

int run_schedule_now(const schedule_options& options) {
    const mesh_options& mesh = options.job.mesh;
    observer looking(mesh, "peerd-schedule", following_members());
    const std::string id = looking.call(covey::on(find_state_daemon(looking)), run_schedule, options.name, own_name(), options.is_forced);
    if (options.detaches) {
        std::puts(id.c_str());
        return worked;
    }
    std::fprintf(stderr, "peerd: submitted job %s; it outlives this command\n", id.c_str());
    return report_job_end(wait_for_job(looking, mesh, id, log_options()), false);
}

int run_schedule_remove(const schedule_options& options) {
    observer looking(options.job.mesh, "peerd-schedule");
    if (looking.call(covey::on(find_state_daemon(looking)), remove_schedule, options.name)) return worked;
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
    add_output_option(add, added.job.spec.settings);

    auto [list, listed] = line.add<mesh_options>(group, "list", "List the schedules", run_schedule_list);
    add_mesh_options(list, listed, "a JSON array");

    auto [run, started] = line.add<schedule_options>(group, "run", "Submit a schedule's job now, and print its output", run_schedule_now);
    run.add_option("name", started.name, "Name of the schedule")->required()->check(check_by(check_record_name));
    run.add_flag("-d,--detach", started.detaches, "Print the job's id and return once it is recorded");
    run.add_flag("--force", started.is_forced, "Run it even if its previous job has not ended");
    add_mesh_options(run, started.job.mesh);

    auto [remove, removed] = line.add<schedule_options>(group, "remove", "Remove a schedule; its running jobs go on", run_schedule_remove);
    remove.add_option("name", removed.name, "Name of the schedule")->required()->check(check_by(check_record_name));
    add_mesh_options(remove, removed.job.mesh);
}

}  // namespace peerd
