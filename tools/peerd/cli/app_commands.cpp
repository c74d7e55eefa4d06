// `peerd deploy` and `peerd app`.
#include <peerd/apps/app_logs.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/apps/replica_host.hpp>
#include <peerd/cli/app_directory.hpp>
#include <peerd/cli/app_options.hpp>
#include <peerd/cli/gateway_options.hpp>
#include <peerd/cli/volume_client.hpp>
#include <peerd/common/text.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/relay/relay.hpp>

#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <cstdio>

namespace peerd {

namespace {

std::string url_of(const app_definition& app, const gateway_address& gateway) {
    const access_rules rules = declared_rules(app.versions.at(0));
    return (rules.needs_tls ? "https://" : "http://") + gateway.listen + rules.prefix;
}

/// Returns the host names and models whose requests it gets, after a space.
std::string selectors_of(const app_definition& app) {
    const access_rules rules = declared_rules(app.versions.at(0));
    std::string text;
    for (const std::string& each : rules.hosts) text.append(text.empty() ? " for " : ", ").append(each);
    for (const std::string& each : rules.models) text.append(text.empty() ? " for" : ",").append(" model ").append(each);
    return text;
}

/// Returns the first that serves, or else the first.
const gateway_address& shown_gateway(const app_definition& app, const app_survey& survey) {
    const auto found = std::ranges::find_if(app.gateways, [&](const auto& each) { return !survey.failures.contains(each.daemon); });
    return found != app.gateways.end() ? *found : app.gateways.at(0);
}

void print_app_warnings(const std::string& name, const app_survey& survey) {
    for (const std::string& each : survey.warnings)
        std::fprintf(stderr, "peerd: warning: app %s: %s\n", name.c_str(), printable(each).c_str());
}

nlohmann::json app_json(const std::string& name, const app_definition& app, const app_survey& survey) {
    nlohmann::json gateways = nlohmann::json::array();
    for (const gateway_address& each : app.gateways) {
        const bool serves = !survey.failures.contains(each.daemon) && survey.details.status.state != "failed";
        gateways.push_back({{"machine", each.machine}, {"url", url_of(app, each)}, {"serves", serves}});
    }
    const app_version& current = app.versions.at(0);
    nlohmann::json all{{"machine", shown_gateway(app, survey).machine}, {"url", url_of(app, shown_gateway(app, survey))}};
    all.update({{"name", name},
                {"warnings", survey.warnings},
                {"gateways", gateways},
                {"build", current.build.number},
                {"previous_build", app.versions.size() > 1 ? nlohmann::json(app.versions[1].build.number) : nlohmann::json()},
                {"program", current.build.argv.at(0)},
                {"hosts", declared_rules(current).hosts},
                {"models", declared_rules(current).models},
                {"min", current.options.min},
                {"max", current.options.max}});
    return all;
}

void check_app_variable(const std::string& variable) {
    const std::string name = variable_name(variable);
    if (name == "PORT" || name == "COVEY_KEY_FILE")
        throw std::runtime_error("the daemon sets " + name + " for an app; it cannot be overridden");
}

int report_deployment(const app_options& options, const app_definition& app, const app_survey& survey) {
    const app_status& status = survey.details.status;
    if (!status.failure.empty()) std::fprintf(stderr, "peerd: warning: %s\n", printable(status.failure).c_str());
    print_app_warnings(options.name, survey);
    if (!relay_reads_http())
        std::fputs("peerd: warning: this peerd was built without Boost, so it routes whole connections and retries no request\n", stderr);
    if (app.versions.size() > 1 && app.versions[1].has_token() && !app.versions[0].has_token())
        std::fputs(
            "peerd: warning: the previous build had --secret COVEY_HTTP_TOKEN or --token-secret, and this one has no token; "
            "it may serve anyone\n",
            stderr);
    if (app.versions.size() > 1 && declared_rules(app.versions[1]).needs_tls && !declared_rules(app.versions[0]).needs_tls)
        std::fputs("peerd: warning: the previous build had --tls-cert, and this one does not; its requests are not encrypted\n", stderr);
    if (options.job.mesh.json) {
        print_json(app_json(options.name, app, survey));
        return worked;
    }
    const std::string start = "app " + options.name + " serves build " + std::to_string(app.versions.at(0).build.number) + " at ";
    for (const gateway_address& each : app.gateways) {
        if (!survey.failures.contains(each.daemon))
            std::puts(printable(start + url_of(app, each) + " on " + each.machine + selectors_of(app)).c_str());
    }
    return worked;
}

/// A daemon that serves the app already may be down.
std::vector<gateway_address> chosen_gateways(const app_directory& mesh, const app_options& options) {
    std::map<std::string, daemon_id> known;
    std::map<std::string, daemon_id> fixed;
    if (mesh.apps.contains(options.name)) {
        for (const gateway_address& each : mesh.app(options.name).gateways) known[each.machine] = fixed[each.machine] = each.daemon;
    }
    for (auto each = mesh.daemons.rbegin(); each != mesh.daemons.rend(); ++each) {
        known[each->name()] = daemon_id_of(*each);
        if (!each->label(worker_label)) fixed[each->name()] = daemon_id_of(*each);
    }
    std::vector<gateway_address> chosen;
    for (const std::string& text : options.machines) {
        const std::string name = text.substr(0, text.find('='));
        const std::string listen = text.substr(std::min(name.size() + 1, text.size()));
        if (known.contains(name)) {
            chosen.push_back({known[name], name, listen});
        } else if (name == "all") {
            for (const auto& each : fixed) chosen.push_back({each.second, each.first, listen});
        } else {
            throw std::runtime_error("no daemon with a state directory is named " + name);
        }
    }
    return chosen;
}

int roll_and_report(app_directory& mesh, covey::peer_id daemon, const app_options& options, const app_request& request) {
    const covey::call_options there = covey::on(daemon);
    const auto older = [&] {
        if (!request.version) return definition_of(mesh.looking.call(there, roll_back_app, request.name));
        if (request.gateways.size() > 1 || request.version->options != replica_options())
            throw std::runtime_error("these options need a newer peerd on all daemons");
        const std::string& listen =
            request.gateways.empty() || request.gateways[0].listen.empty() ? request.listen : request.gateways[0].listen;
        return definition_of(
            mesh.looking.call(there, deploy_app, request.name, listen, request.version->build, request.allow_unauthenticated));
    };
    // An earlier version would store these options and ignore them.
    if (options.job.spec.settings.gateway != gateway_settings()) {
        with_fallback([&] { mesh.looking.call(there, check_app_gateway, std::optional<app_version>()); },
                      [] { throw std::runtime_error("these options need a newer peerd on all daemons"); });
    }
    if (request.version && request.version->has_fourth_format() && !knows_fourth_app_format(mesh.looking, daemon))
        throw std::runtime_error("these options need a newer peerd on all daemons");
    app_definition& app = mesh.apps[options.name];
    show_deployment(mesh, daemon, options.name,
                    [&] { app = with_fallback([&] { return mesh.looking.call(there, roll_app, request); }, older); });
    warn_of_app_volumes(mesh.looking, {{options.name, app}});
    mesh.daemons = state_daemons(mesh.looking);
    return report_deployment(options, app, survey_app(mesh, options.name, {}));
}

/// Fills in what follows from the options that were given.
void complete_options(app_options& options, const CLI::App& command) {
    replica_options& replicas = options.replicas;
    job_settings& settings = options.job.spec.settings;
    if (command.count("--max") == 0) replicas.max = std::max(replicas.min, 1U);
    if (command.count("--concurrency") == 0 && replicas.max_requests != 0) replicas.concurrency = replicas.max_requests;
    if (command.count("--drain-timeout") != 0) settings.replica.drain_timeout_s = options.drain_timeout_s;
    if (command.count("--health-timeout") != 0) settings.replica.health_timeout_s = replicas.health_timeout_s;
    if (command.count("--stop-grace") != 0) settings.stop_grace_s = options.stop_grace_s;
    if (std::optional<std::string>& own = settings.gateway.token_secret) {
        if (std::ranges::count(options.build.secrets, *own) == 0) options.build.secrets.push_back(*own);
        own = without_owner(*own);
        if (*own == token_secret) own.reset();
    }
}

/// Says what is wrong, and returns false, if the options do not fit together.
bool check_deploy_options(const app_options& options, const CLI::App& command) {
    const gateway_settings& gateway = options.job.spec.settings.gateway;
    const bool has_common_token = !find_token_secret(options.build.secrets).empty(), has_token = has_common_token || gateway.token_secret;
    const std::array<std::pair<bool, const char*>, 5> conflicts{
        {{options.replicas.max < options.replicas.min, "--max must be at least --min"},
         {options.replicas.health == no_health_check && command.count("--health-timeout") != 0,
          "--health-timeout has no effect with --health none; leave out one of them"},
         {!gateway.public_paths.empty() && !has_token,
          "--public has no effect without --secret COVEY_HTTP_TOKEN or --token-secret, because all paths are public then"},
         {has_common_token && gateway.token_secret, "--token-secret takes the place of --secret COVEY_HTTP_TOKEN; leave out one of them"},
         {gateway.keeps_prefix && !gateway.prefix, "--keep-prefix needs --prefix"}}};
    for (const auto& [exists, text] : conflicts) {
        if (!exists) continue;
        std::fprintf(stderr, "peerd: %s\n", text);
        return false;
    }
    for (const std::string& each : gateway.keeps_prefix ? gateway.public_paths : std::vector<std::string>()) {
        const std::string folder = each.ends_with("/*") ? each.substr(0, each.size() - 2) : each;
        if (!relaying::is_within(folder, *gateway.prefix) && !relaying::is_within(*gateway.prefix, folder))
            std::fprintf(stderr, "peerd: warning: --public %s has no effect, because the kept prefix is part of every path\n",
                         printable(each).c_str());
    }
    const auto sets_token = [](const std::string& each) { return variable_name(each) == token_secret; };
    if (std::ranges::any_of(options.job.environment, sets_token) && !has_token)
        std::fputs("peerd: warning: the gateway checks a token only with --secret COVEY_HTTP_TOKEN, not with --env\n", stderr);
    return true;
}

/// An earlier daemon does not show the variables.
std::optional<app_version> previous_version(app_directory& mesh, covey::peer_id daemon, const app_options& options) {
    if (!mesh.apps.contains(options.name)) return std::nullopt;
    return with_fallback([&] { return ask_daemon(mesh.looking, daemon, records_deadline, tell_app_version, options.name); },
                         [&] {
                             if (options.keeps_options)
                                 throw std::runtime_error("--keep-options needs a newer peerd on the app's gateways");
                             return std::optional(mesh.app(options.name).versions.at(0));
                         });
}

void take_previous_options(app_options& options, const CLI::App& command, const app_version& previous,
                           const std::vector<gateway_address>& before, const std::vector<gateway_address>& chosen) {
    std::string dropped;
    for (const std::string& each : carry_over(options, command, previous, chosen.empty() ? before.size() : chosen.size()))
        dropped.append(dropped.empty() ? "" : ", ").append(each);
    if (!dropped.empty()) {
        std::fprintf(stderr, "peerd: warning: this deployment drops %s%s\n", printable(dropped).c_str(),
                     options.keeps_options ? "" : "; --keep-options keeps the settings of the previous one");
    }
    // The ports that it has were allowed to serve without a token.
    if (options.keeps_options && !previous.has_token() && chosen.empty()) options.allow_unauthenticated = true;
}

/// Files and packages belong to a build, so --keep-options cannot keep them.
void warn_of_dropped_contents(app_directory& mesh, covey::peer_id daemon, const app_options& options) {
    const bundle_options& given = options.job.bundle;
    const std::vector<std::string> before =
        with_fallback([&] { return ask_daemon(mesh.looking, daemon, records_deadline, tell_app_contents, options.name); },
                      [] { return std::vector<std::string>(); });
    for (const std::string& each : before) {
        const char* const dropped = each == build_has_files && given.files.empty() && given.working_directory.empty()
                                        ? "--files or --working-dir"
                                    : each == build_has_image && !given.has_image() ? "--image, --conda or --pip"
                                                                                    : nullptr;
        if (dropped != nullptr)
            std::fprintf(stderr, "peerd: warning: the previous build had %s, and this one does not; each build needs its own\n", dropped);
    }
}

int run_deploy(const app_options& given, const CLI::App& command) {
    const std::optional<std::vector<std::string>> argv = program_arguments(command);
    app_options options = given;
    complete_options(options, command);
    if (!argv || (!options.keeps_options && !check_deploy_options(options, command))) return misused;
    app_directory mesh(options.job.mesh);
    const std::vector<gateway_address> chosen = chosen_gateways(mesh, options);
    covey::peer_id daemon = mesh.first;
    if (!chosen.empty() || mesh.apps.contains(options.name))
        daemon = mesh.require_gateway(chosen.empty() ? mesh.app(options.name).gateways : chosen);
    const std::optional<app_version> previous = previous_version(mesh, daemon, options);
    if (previous) take_previous_options(options, command, *previous, mesh.app(options.name).gateways, chosen);
    if (previous) warn_of_dropped_contents(mesh, daemon, options);
    if (!previous && options.keeps_options)
        std::fprintf(stderr, "peerd: warning: there is no app %s yet, so --keep-options keeps nothing\n", options.name.c_str());
    if (options.keeps_options && !check_deploy_options(options, command)) return misused;
    app_request request{options.name, options.listen, chosen, {}, options.allow_unauthenticated};
    job_spec spec;
    try {
        spec = prepare_spec(mesh.looking, daemon, options.job, *argv);
    } catch (const start_failure& failure) {
        throw std::runtime_error(failure.what);
    }
    app_build build = options.build;
    build.program = spec.program;
    build.blobs = spec.blobs;
    build.argv = spec.argv;
    build.environment = spec.environment;
    build.by = spec.by;
    replica_options replicas = options.replicas;
    replicas.resources = spec.needs.custom;
    replicas.where = spec.where;
    if (previous && options.keeps_options) keep_volume_versions(spec.settings, given.job.spec.settings, *previous);
    replicas.extras = encode_settings(spec.settings);
    request.version = app_version{std::move(build), std::move(replicas)};
    return roll_and_report(mesh, daemon, options, request);
}

int run_app_rollback(const app_options& options) {
    app_directory mesh(options.job.mesh);
    return roll_and_report(mesh, mesh.require_gateway(mesh.app(options.name).gateways), options, {options.name, {}, {}, {}});
}

int run_app_scale(const app_options& options, const CLI::App& command) {
    const auto given = [&command](const char* name, std::uint32_t value) {
        return command.count(name) != 0 ? std::optional(value) : std::nullopt;
    };
    const replica_options& wanted = options.replicas;
    const app_limits limits{given("--min", wanted.min), given("--max", wanted.max), given("--concurrency", wanted.concurrency),
                            given("--max-requests", wanted.max_requests), given("--idle", options.build.idle_s)};
    if (!limits.min && !limits.max && !limits.concurrency && !limits.max_requests && !limits.idle_s) {
        std::fputs("peerd: give --min, --max, --concurrency, --max-requests or --idle\n", stderr);
        return misused;
    }
    app_directory mesh(options.job.mesh);
    const covey::peer_id daemon = mesh.require_gateway(mesh.app(options.name).gateways);
    app_definition app;
    with_fallback(
        [&] {
            show_deployment(mesh, daemon, options.name,
                            [&] { app = mesh.looking.call(covey::on(daemon), scale_app, options.name, limits); });
        },
        [] { throw std::runtime_error("this command needs a newer peerd on all daemons"); });
    const auto& [build, now] = app.versions.at(0);
    if (options.job.mesh.json) {
        print_json(app_json(options.name, app, survey_app(mesh, options.name, {})));
    } else {
        std::printf("app %s has %u to %u replicas of build %s\n", options.name.c_str(), now.min, now.max,
                    std::to_string(build.number).c_str());
    }
    return worked;
}

/// An app whose first deployment is in progress is not listed yet.
int run_app_remove(const app_options& options) {
    app_directory mesh(options.job.mesh);
    covey::peer_id daemon = mesh.first;
    if (mesh.apps.contains(options.name)) daemon = mesh.find_gateway(mesh.app(options.name).gateways).value_or(daemon);
    if (!mesh.looking.call(covey::on(daemon), remove_app, options.name)) mesh.app(options.name);
    return worked;
}

/// It also shows the output of a first deployment that has failed.
int run_app_logs(const app_options& options) {
    app_directory mesh(options.job.mesh);
    const auto app = mesh.apps.find(options.name);
    std::string text;
    if (app != mesh.apps.end() && app->second.has_first_format()) {
        text = mesh.looking.call(covey::on(mesh.require_gateway(app->second.gateways)), tell_app_log, options.name);
    } else {
        replica_logs logs;
        for_each_machine(mesh.looking, [&](const covey::member& m) {
            if (daemon_id_of(m) != 0) merge_logs(logs, ask_daemon(mesh.looking, m.id(), records_deadline, tell_replica_logs, options.name));
        });
        if (logs.empty()) mesh.app(options.name);
        text = format_logs(logs);
    }
    std::fwrite(text.data(), 1, text.size(), stdout);
    return worked;
}

int run_app_list(const mesh_options& options) {
    app_directory mesh(options);
    const std::vector<job_record> jobs = list_submitted(mesh.looking, false);
    result_table all({"APP", "STATE", "MACHINE", "URL", "BUILD", "PROGRAM", "REPLICAS"});
    for (const auto& [name, app] : mesh.apps) {
        const app_survey survey = survey_app(mesh, name, jobs);
        const app_details& details = survey.details;
        const app_status& status = details.status;
        nlohmann::json replicas = nlohmann::json::array();
        std::map<replica_state, int> counts;
        for (const replica_status& each : details.replicas) {
            ++counts[each.state];
            replicas.push_back({{"id", each.id},
                                {"machine", each.machine},
                                {"build", each.build},
                                {"state", state_name(each.state)},
                                {"pid", each.pid},
                                {"reason", each.reason}});
        }
        all.objects.push_back(app_json(name, app, survey));
        all.objects.back().update({{"state", status.state},
                                   {"pid", status.pid},
                                   {"starts", status.starts},
                                   {"failure", status.failure},
                                   {"load", details.load},
                                   {"replicas", replicas}});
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
        if (!options.json && !status.failure.empty())
            std::fprintf(stderr, "peerd: app %s: %s\n", name.c_str(), printable(status.failure).c_str());
        if (!options.json) print_app_warnings(name, survey);
    }
    warn_of_app_volumes(mesh.looking, mesh.apps);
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

CLI::Option* add_count(CLI::App& command, const char* name, std::uint32_t& value, const char* help, unsigned min, unsigned max) {
    return command.add_option(name, value, help)->check(CLI::Range(min, max))->type_name("N");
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
    add_value(command, "--resource", "NAME=COUNT", options.job.resources, "Custom resource for each process; may be repeated")
        ->allow_extra_args(false)
        ->check(check_by([](const std::string& text) { covey::peer_config().add_resource(text); }));
    add_value(command, "--where", "NAME=VALUE", options.job.where, "Label that the daemons of its replicas must have; may be repeated")
        ->allow_extra_args(false)
        ->check(check_by([](const std::string& text) { covey::peer_config().add_label(text); }));
    add_value(command, "--health", "PATH", replicas.health,
              "Path at which a healthy replica answers GET with 2xx or 3xx; grpc or grpc:NAME for gRPC's check; none: listening is enough")
        ->transform(normalize_health)
        ->check(check_by(check_health_path));
    add_seconds(command, "--health-timeout", replicas.health_timeout_s, "Seconds of failed checks after which a replica is replaced",
                {1U, 86400U});
    add_seconds(command, "--drain-timeout", options.drain_timeout_s, "Seconds for the requests of a replica that is replaced",
                {1U, 86400U});
    add_seconds(command, "--stop-grace", options.stop_grace_s, "Seconds between a replica's SIGTERM and SIGKILL", {0U, 86400U});
    add_value(command, "--route-by", "KEY", replicas.route_by,
              "Keep a session or key on one replica: header:NAME, cookie:NAME, query:NAME, cookie, client, path, model or prompt")
        ->check(check_by(check_route_key));
}

void add_deploy_command(command_line& line) {
    const auto run = [&line](const app_options& options) { return run_deploy(options, *line.app.get_subcommand("deploy")); };
    auto [command, options] =
        line.add<app_options>("deploy", "Keep an HTTP service available under a name and port, or roll it to a new build", run);
    command.footer(
        "The program follows the options, and listens at 127.0.0.1 on {port} or $PORT:\n  peerd deploy --name echo --listen 8000 "
        "./serve_echo --port '{port}'");
    command.prefix_command();
    add_value(command, "--name", "NAME", options.name, "Name of the app")->required()->check(check_by(check_record_name));
    add_value(command, "--listen", "[IP:]PORT", options.listen, "The app's address (default: a free loopback port)")
        ->transform(normalize_listen);
    add_value(command, "--on", "MACHINE[=[IP:]PORT],...", options.machines,
              "The gateways: daemons that serve the port, or `all` (default: the one at --address)")
        ->delimiter(',')
        ->allow_extra_args(false)
        ->transform(normalize_gateway);
    command.add_flag("--keep-options", options.keeps_options, "Keep each setting of the previous deployment that is not given again");
    add_gateway_options(command, options.job.spec.settings.gateway);
    add_replica_options(command, options);
    add_seconds(command, "--idle", options.build.idle_s, "Seconds without requests after which its last replica stops; 0: never",
                {0, 31'536'000});
    add_seconds(command, "--ready-limit", options.build.ready_limit_s, "Seconds to wait for a replica to become healthy", {1, 3600});
    command.add_flag("--allow-unauthenticated", options.allow_unauthenticated, "Listen beyond loopback without --secret COVEY_HTTP_TOKEN");
    add_value(command, "--env", "NAME=VALUE", options.job.environment,
              "Environment variable, in which {port} is replaced; NAME alone copies the local value; may be repeated")
        ->allow_extra_args(false)
        ->check(check_by(check_app_variable));
    add_secret_option(command, options.build.secrets);
    for (const char* const name : {"--secret", "--token-secret"}) command.get_option(name)->check(check_by(check_app_variable));
    command.get_option("--token-secret")->check(check_by(check_job_variable));
    add_volume_options(command, options.job.spec.settings);
    options.job.keeps_volume_versions = true;
    add_bundle_options(command, options.job.bundle);
    add_mesh_options(command, options.job.mesh, "a JSON object");
}

void add_scale_command(command_line& line, CLI::App& group) {
    const auto run = [&group](const app_options& options) { return run_app_scale(options, *group.get_subcommand("scale")); };
    auto [command, options] = line.add<app_options>(group, "scale", "Change an app's limits without a new build", run);
    command.add_option("name", options.name, "Name of the app")->required()->check(check_by(check_record_name));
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

void add_apps(command_line& line) {
    add_deploy_command(line);
    CLI::App& group = *line.app.add_subcommand("app", "Manage the services of peerd deploy");
    group.require_subcommand(1);
    auto [list, listed] = line.add<mesh_options>(group, "list", "List the apps", run_app_list);
    add_mesh_options(list, listed, "a JSON array");
    add_scale_command(line, group);
    for (const auto& [command, options] : {line.add<app_options>(group, "logs", "Print an app's latest output", run_app_logs),
                                           line.add<app_options>(group, "rollback", "Roll an app to its previous build", run_app_rollback),
                                           line.add<app_options>(group, "remove", "Stop an app and free its port", run_app_remove)}) {
        command.add_option("name", options.name, "Name of the app")->required()->check(check_by(check_record_name));
        add_mesh_options(command, options.job.mesh);
    }
}

}  // namespace peerd
