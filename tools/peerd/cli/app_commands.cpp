// `peerd deploy` and `peerd app`.
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/client/schedules.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/relay/relay.hpp>

#include <cstdio>

namespace peerd {

namespace {

/// Returns the host names and models whose requests it gets, after a space.
std::string selectors_of(const app_definition& app) {
    const access_rules rules = declared_rules(app.versions.at(0));
    std::string text;
    for (const std::string& each : rules.hosts) text.append(text.empty() ? " for " : ", ").append(each);
    for (const std::string& each : rules.models) text.append(text.empty() ? " for" : ",").append(" model ").append(each);
    return text;
}

void check_app_variable(const std::string& variable) {
    const std::string name = variable_name(variable);
    if (name == "PORT" || name == "COVEY_KEY_FILE")
        throw std::runtime_error("the daemon sets " + name + " for an app; it cannot be overridden");
}

[[noreturn]] void throw_lost_writes(const std::string& outcome) {
    throw_failure(failure_code::commit_failed, outcome + ", but its volumes may lack what the ended replicas have written",
                  "see `peerd volume kept`");
}

int report_deployment(const app_options& options, const client::deployment& done) {
    const auto& [name, app, survey] = done.now;
    if (options.job.mesh.json) print_json(result_json(done));
    const std::string start = "app " + name + " serves build " + std::to_string(app.versions.at(0).build.number) + " at ";
    for (const gateway_address& each : app.gateways) {
        if (!options.job.mesh.json && !survey.failures.contains(each.daemon))
            std::puts(printable(start + url_of(app, each) + " on " + each.machine + selectors_of(app)).c_str());
    }
    if (!done.losses.empty()) throw_lost_writes("app " + name + " is deployed");
    return worked;
}

struct app_command : app_options {
    bool is_dry_run = false;
    bool with_settings = false;
};

int run_deploy(app_command options, const CLI::App& command) {
    options.job.given = given_options(command);
    options.argv = program_arguments(command);
    observer looking(options.job.mesh, "peerd-app");
    refuse_unread_input(options.job);
    if (!options.is_dry_run) return report_deployment(options, client::deploy(looking, options));
    return report_dry_run(client::check(looking, options), options.job.mesh.json);
}

int run_app_rollback(const app_command& options) {
    observer looking(options.job.mesh, "peerd-app");
    const rollback_kind kind = options.with_settings ? rollback_kind::with_settings : rollback_kind::build;
    return report_deployment(options, client::roll_back(looking, options.name, kind));
}

int run_app_scale(const app_options& options, const CLI::App& command) {
    const auto given = [&command](const char* name, std::uint32_t value) {
        return command.count(name) != 0 ? std::optional(value) : std::nullopt;
    };
    const replica_options& wanted = options.replicas;
    const app_limits limits{given("--min", wanted.min), given("--max", wanted.max), given("--concurrency", wanted.concurrency),
                            given("--max-requests", wanted.max_requests), given("--idle", options.build.idle_s)};
    if (!limits.min && !limits.max && !limits.concurrency && !limits.max_requests && !limits.idle_s)
        throw_misuse("give --min, --max, --concurrency, --max-requests or --idle");
    observer looking(options.job.mesh, "peerd-app");
    const client::app_view scaled = client::scale(looking, options.name, limits);
    const auto& [build, now] = scaled.app.versions.at(0);
    if (options.job.mesh.json) {
        print_json(definition_json(scaled));
    } else {
        std::printf("app %s has %u to %u replicas of build %s\n", options.name.c_str(), now.min, now.max,
                    std::to_string(build.number).c_str());
    }
    return worked;
}

/// A Python function's schedule goes with it, and the name of a `covey.App` stands for all its functions.
int run_app_remove(const app_options& options) {
    observer looking(options.job.mesh, "peerd-app");
    const app_directory mesh(looking);
    const bool is_one = mesh.apps.contains(options.name);
    const auto is_meant = [&](const std::string& name, const std::vector<std::string>& secrets) {
        const bool is_named = name == options.name || (!is_one && name.starts_with(options.name + "."));
        return is_named && !find_token_secret(secrets, functions_key_secret).empty();
    };
    std::vector<std::string> names;
    for (const auto& [name, app] : mesh.apps) {
        if (is_meant(name, app.versions.at(0).build.secrets)) names.push_back(name);
    }
    for (const schedule_summary& each : names.empty() ? std::vector<schedule_summary>() : client::all_schedules(looking)) {
        if (is_meant(each.name, each.job.settings.secrets)) client::delete_schedule(looking, each.name);
    }
    if (names.empty()) names.push_back(options.name);
    bool has_lost = false;
    for (const std::string& each : names) {
        const data_losses losses = client::delete_app(looking, each);
        print_losses("app " + each, losses);
        has_lost = has_lost || !losses.empty();
    }
    if (has_lost) throw_lost_writes("app " + options.name + " is removed");
    return worked;
}

int run_app_logs(const app_options& options) {
    observer looking(options.job.mesh, "peerd-app");
    const std::string text = client::read_app_log(looking, options.name);
    std::fwrite(text.data(), 1, text.size(), stdout);
    return worked;
}

int run_app_list(const mesh_options& options) {
    observer looking(options, "peerd-app");
    const std::vector<client::app_view> views = client::view_apps(looking);
    std::map<std::string, app_definition> apps;
    result_table all({"APP", "STATE", "MACHINE", "URL", "BUILD", "PROGRAM", "REPLICAS"});
    all.objects = result_json(views);
    for (const auto& [name, app, survey] : views) {
        apps[name] = app;
        const app_status& status = survey.details.status;
        std::map<replica_state, int> counts;
        for (const replica_status& each : survey.details.replicas) ++counts[each.state];
        std::string summary, machines;
        for (const auto& [state, count] : counts)
            summary.append(summary.empty() ? "" : ", ").append(std::to_string(count)).append(" ").append(state_name(state));
        for (const gateway_address& each : app.gateways) {
            const bool is_marked = survey.failures.contains(each.daemon) && status.state != "down";
            machines.append(machines.empty() ? "" : ",").append(each.machine).append(is_marked ? "(down)" : "");
        }
        const app_build& build = app.versions[0].build;
        all.rows.push_back({name, status.state, printable(machines), printable(url_of(app, shown_gateway(app, survey)) + selectors_of(app)),
                            std::to_string(build.number), printable(build.argv[0]), summary.empty() ? "-" : summary});
        if (!options.json && !status.failure.empty()) tell_user("app ", name, ": ", status.failure);
        if (!options.json) print_app_warnings(name, survey);
    }
    warn_of_app_volumes(looking, apps);
    all.print(options.json);
    return worked;
}

/// Turns "PORT" or "IP:PORT" into the form in which records have it.
std::string normalize_listen(const std::string& text) {
    try {
        return to_string(covey::endpoint::parse(text.find(':') == std::string::npos ? "127.0.0.1:" + text : text));
    } catch (const covey::error& e) {
        throw CLI::ValidationError(e.what());
    }
}

std::string normalize_gateway(const std::string& text) {
    const std::size_t sign = text.find('=');
    return sign == std::string::npos ? text : text.substr(0, sign + 1) + normalize_listen(text.substr(sign + 1));
}

/// "grpc" and "grpc:SERVICE" are stored as paths.
std::string normalize_health(const std::string& text) {
    if (text == "grpc") return std::string(grpc_health_path);
    return text.starts_with("grpc:") ? std::string(grpc_health_path) + "?" + text.substr(5) : text;
}

void add_replica_options(CLI::App& command, app_options& options) {
    replica_options& replicas = options.replicas;
    add_count(command, "--min", replicas.min, "Replicas that always run (default 0)", 0, max_replicas);
    add_count(command, "--max", replicas.max, "Most replicas (default: --min, or 1)", 1, max_replicas);
    add_count(command, "--concurrency", replicas.concurrency,
              "Simultaneous requests per replica to scale for (default: --max-requests, or 8)", 1, 1000000);
    add_count(command, "--max-requests", replicas.max_requests, "Most requests that one gateway gives a replica at a time; others wait", 1,
              1000000);
    add_count(command, "-n,--peers", replicas.peers, "Processes of each replica of a covey program", 1, 1024);
    add_count(command, "--cpus", replicas.cpus, "CPUs to reserve for each process", 0, 1024);
    add_count(command, "--gpus", replicas.gpus, "GPUs for each process", 0, 1024);
    add_count(command, "--memory-mib", replicas.memory_mib, "Memory to reserve for each process", 0, 1U << 30)->transform(as_mib());
    add_list(command, "--resource", "NAME=COUNT", options.job.resources, "Custom resource for each process; may be repeated")
        ->check(check_resource);
    add_list(command, "--where", "NAME=VALUE", options.job.where, "Label that the daemons of its replicas must have; may be repeated")
        ->check(check_label);
    add_value(command, "--health", "PATH", replicas.health,
              "Path at which a healthy replica answers GET with 2xx; grpc or grpc:NAME for gRPC's check; none: listening is enough")
        ->transform(normalize_health)
        ->check(check_by(check_health_path));
    add_seconds(command, "--health-timeout", replicas.health_timeout_s, "Seconds of failed checks after which a replica is replaced",
                {1U, 86400U});
    add_seconds(command, "--drain-timeout", options.drain_timeout_s,
                "Seconds for the requests of a replica that is replaced (default: an hour, or 60 while its successor waits)", {1U, 86400U})
        ->default_str("");
    add_seconds(command, "--stop-grace", options.stop_grace_s, "Seconds between a replica's SIGTERM and SIGKILL", {0U, 86400U});
    add_value(command, "--route-by", "KEY", replicas.route_by,
              "Keep a session or key on one replica: header:NAME, cookie:NAME, query:NAME, cookie, client, path, model or prompt")
        ->check(check_by(check_route_key));
}

void add_deploy_command(command_line& line) {
    auto [command, options] =
        line.add<app_command>("deploy", "Keep an HTTP service available under a name and port, or roll it to a new build", run_deploy);
    command.footer(
        "The program follows the options, and listens at 127.0.0.1 on {port} or $PORT:\n  peerd deploy --name echo --listen 8000 "
        "./serve_echo --port '{port}'\nAn app keeps each setting that a later deployment does not name or --unset.");
    command.prefix_command();
    add_request_options(command, options);
    add_dry_run_option(command, options.is_dry_run);
    add_mesh_options(command, options.job.mesh, "a JSON object");
}

template <class Run>
command_line::command<app_command> add_app_command(command_line& line, CLI::App& group, const char* name, const char* help, Run run) {
    const auto added = line.add<app_command>(group, name, help, run);
    added.syntax.add_option("name", added.options.name, "Name of the app")->required()->check(check_by(check_record_name));
    return added;
}

void add_scale_command(command_line& line, CLI::App& group) {
    auto [command, options] = add_app_command(line, group, "scale", "Change an app's limits without a new build", run_app_scale);
    add_count(command, "--min", options.replicas.min, "Replicas that always run", 0, max_replicas);
    add_count(command, "--max", options.replicas.max, "Most replicas", 1, max_replicas);
    add_count(command, "--concurrency", options.replicas.concurrency, "Simultaneous requests per replica to scale for", 1, 1000000);
    add_count(command, "--max-requests", options.replicas.max_requests, "Most requests that one gateway gives a replica; 0: no limit", 0,
              1000000);
    add_seconds(command, "--idle", options.build.idle_s, "Seconds without requests after which its last replica stops; 0: never",
                {0, 31'536'000})
        ->default_str("");
    add_mesh_options(command, options.job.mesh, "a JSON object");
}

}  // namespace

void add_request_options(CLI::App& command, app_options& options) {
    add_value(command, "--name", "NAME", options.name, "Name of the app")->required()->check(check_by(check_record_name));
    add_value(command, "--listen", "[IP:]PORT", options.listen, "The app's address (default: a free loopback port)")
        ->transform(normalize_listen);
    add_list(command, "--on", "MACHINE[=[IP:]PORT],...", options.machines,
             "The gateways: daemons that serve the port, or `all` (default: the one at --address)")
        ->delimiter(',')
        ->transform(normalize_gateway);
    add_list(command, "--unset", "OPTION[=ENTRY]", options.unset,
             "Remove a setting of the app, such as tls-cert, volume=PATH or env=NAME, or `all`; may be repeated");
    add_gateway_options(command, options.job.spec.settings.gateway);
    add_replica_options(command, options);
    add_seconds(command, "--idle", options.build.idle_s, "Seconds without requests after which its last replica stops; 0: never",
                {0, 31'536'000});
    add_seconds(command, "--ready-limit", options.build.ready_limit_s, "Seconds to wait for a replica to become healthy", {1, 3600});
    command.add_flag("--allow-unauthenticated", options.allow_unauthenticated, "Listen beyond loopback without --secret COVEY_HTTP_TOKEN");
    add_list(command, "--env", "NAME=VALUE", options.job.environment,
             "Environment variable, in which {port} is replaced; NAME alone copies the local value; may be repeated")
        ->check(check_by(check_app_variable));
    add_env_file_option(command, options.job.environment, &options.job.spec.settings.replica.file_variables);
    add_secret_option(command, options.build.secrets);
    for (const char* const name : {"--secret", "--token-secret"}) command.get_option(name)->check(check_by(check_app_variable));
    command.get_option("--token-secret")->check(check_by(check_job_variable));
    add_volume_options(command, options.job.spec.settings);
    command.get_option("--commit-every")->remove_needs(command.get_option("--volume"));  // which the app may have already
    command.add_flag("--disposable-files", options.job.spec.settings.replica.has_disposable_files,
                     "Let the program write to its own folder, whose files are lost with each replica");
    options.job.keeps_volume_versions = true;
    add_bundle_options(command, options.job.bundle);
}

void add_apps(command_line& line) {
    add_deploy_command(line);
    CLI::App& group = line.add_group("app", "Manage the services of peerd deploy");
    auto [list, listed] = line.add<mesh_options>(group, "list", "List the apps", run_app_list);
    add_mesh_options(list, listed, "a JSON array");
    add_scale_command(line, group);
    auto [rollback, rolled] = add_app_command(line, group, "rollback", "Roll an app to its previous build", run_app_rollback);
    rollback.add_flag("--with-settings", rolled.with_settings,
                      "Restore that build's settings too, except those that decide who has access");
    add_mesh_options(rollback, rolled.job.mesh);
    for (const auto& [command, options] :
         {add_app_command(line, group, "logs", "Print an app's latest output", run_app_logs),
          add_app_command(line, group, "remove", "Stop an app, or all functions of a covey.App, and free its port", run_app_remove)})
        add_mesh_options(command, options.job.mesh);
}

}  // namespace peerd
