// `peerd deploy` and `peerd app`.
#include <peerd/apps/app_host.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/text.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

struct app_options {
    submit_options job;  // only the mesh, the environment and the bundle
    std::string name;
    std::string listen;
    std::string machine;
    app_build build;
    bool allow_unauthenticated = false;
};

/// A view of the mesh's apps, and of the daemons that serve them.
struct app_directory {
    explicit app_directory(const mesh_options& mesh)
        : looking(mesh, "peerd-app"),
          first(find_state_daemon(looking)),
          daemons(state_daemons(looking)),
          apps(looking.call(covey::on(first), list_apps)) {}

    template <class Predicate>
    std::optional<covey::peer_id> find_daemon(Predicate fits) {
        const auto found = std::find_if(daemons.begin(), daemons.end(), fits);
        if (found == daemons.end()) return std::nullopt;
        looking.wait_for(found->id());
        return found->id();
    }
    std::optional<covey::peer_id> daemon_of(const std::string& name) {
        const auto app = apps.find(name);
        if (app == apps.end()) throw std::runtime_error("there is no app " + name + "; `peerd app list` lists the apps");
        return find_daemon([&](const covey::member& each) { return daemon_id_of(each) == app->second.daemon; });
    }
    covey::peer_id require_daemon_of(const std::string& name) {
        if (const auto daemon = daemon_of(name)) return *daemon;
        throw std::runtime_error("the app's machine, " + apps.at(name).machine + ", is down; start it, or use peerd app remove");
    }

    observer looking;
    covey::peer_id first;
    std::vector<covey::member> daemons;
    std::map<std::string, app_record> apps;
};

nlohmann::json app_json(const std::string& name, const app_record& app) {
    return {{"name", name},
            {"machine", app.machine},
            {"url", "http://" + app.listen},
            {"build", app.builds.at(0).number},
            {"previous_build", app.builds.size() > 1 ? nlohmann::json(app.builds[1].number) : nlohmann::json()},
            {"program", app.builds[0].argv.at(0)}};
}

void check_app_variable(const std::string& variable) {
    const std::string name = variable_name(variable);
    if (name == "PORT" || name == "COVEY_KEY_FILE")
        throw std::runtime_error("the daemon sets " + name + " for an app; it cannot be overridden");
}

int report_deployment(const app_options& options, const app_record& app) {
    const auto has_token = [](const app_build& build) {
        return std::count(build.secrets.begin(), build.secrets.end(), "COVEY_HTTP_TOKEN") != 0;
    };
    if (app.builds.size() > 1 && has_token(app.builds[1]) && !has_token(app.builds[0]))
        std::fputs("peerd: warning: the previous build had --secret COVEY_HTTP_TOKEN, and this one does not; it may serve anyone\n",
                   stderr);
    if (options.job.mesh.json) {
        print_json(app_json(options.name, app));
    } else {
        const std::string build = std::to_string(app.builds.at(0).number);
        std::puts(printable("app " + options.name + " serves build " + build + " at http://" + app.listen + " on " + app.machine).c_str());
    }
    return worked;
}

covey::peer_id choose_app_daemon(app_directory& mesh, const app_options& options) {
    if (options.machine.empty()) return mesh.apps.contains(options.name) ? mesh.require_daemon_of(options.name) : mesh.first;
    if (const auto named = mesh.find_daemon([&](const covey::member& each) { return each.name() == options.machine; })) return *named;
    throw std::runtime_error("no daemon with a state directory is named " + options.machine);
}

int run_deploy(const app_options& options, const CLI::App& command) {
    const std::optional<std::vector<std::string>> argv = program_arguments(command);
    if (!argv) return misused;
    app_directory mesh(options.job.mesh);
    const covey::peer_id daemon = choose_app_daemon(mesh, options);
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
    return report_deployment(
        options, mesh.looking.call(covey::on(daemon), deploy_app, options.name, options.listen, build, options.allow_unauthenticated));
}

int run_app_rollback(const app_options& options) {
    app_directory mesh(options.job.mesh);
    const covey::peer_id daemon = mesh.require_daemon_of(options.name);
    return report_deployment(options, mesh.looking.call(covey::on(daemon), roll_back_app, options.name));
}

int run_app_remove(const app_options& options) {
    app_directory mesh(options.job.mesh);
    mesh.looking.call(covey::on(mesh.daemon_of(options.name).value_or(mesh.first)), remove_app, options.name);
    return worked;
}

int run_app_logs(const app_options& options) {
    app_directory mesh(options.job.mesh);
    const std::string log = mesh.looking.call(covey::on(mesh.require_daemon_of(options.name)), tell_app_log, options.name);
    std::fwrite(log.data(), 1, log.size(), stdout);
    return worked;
}

int run_app_list(const mesh_options& options) {
    app_directory mesh(options);
    std::vector<std::vector<std::string>> rows{{"APP", "STATE", "MACHINE", "URL", "BUILD", "PROGRAM"}};
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, app] : mesh.apps) {
        app_status status;
        try {
            const covey::peer_id daemon = mesh.require_daemon_of(name);
            covey::peer& self = mesh.looking.self();
            status = self.run(self.remote(covey::on(daemon, {.deadline = std::chrono::seconds(10)}), tell_app_status, name));
        } catch (const std::exception& e) {
            status = {"down", 0, 0, words_of(e)};
        }
        all.push_back(app_json(name, app));
        all.back().update({{"state", status.state}, {"pid", status.pid}, {"starts", status.starts}, {"failure", status.failure}});
        rows.push_back({name, status.state, printable(app.machine), "http://" + app.listen, std::to_string(app.builds[0].number),
                        printable(app.builds[0].argv[0])});
    }
    if (options.json) {
        print_json(all);
    } else {
        print_columns(rows);
    }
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

void add_deploy_command(command_line& line) {
    const auto run = [&line](const app_options& options) { return run_deploy(options, *line.app.get_subcommand("deploy")); };
    auto [command, options] =
        line.add<app_options>("deploy", "Keep an HTTP service available under a name and port, or roll it to a new build", run);
    command.footer(
        "The program follows the options, and listens at 127.0.0.1 on {port} or $PORT:\n  peerd deploy --name echo --listen 8000 "
        "./serve_echo --port '{port}'");
    command.prefix_command();
    command.add_option("--name", options.name, "Name of the app")->type_name("NAME")->required()->check(check_by(check_record_name));
    command.add_option("--listen", options.listen, "The app's address (default: a free loopback port)")
        ->type_name("[IP:]PORT")
        ->transform(normalize_listen);
    command.add_option("--on", options.machine, "Name of the daemon that serves it (default: the one at --address)")->type_name("MACHINE");
    command.add_option("--idle", options.build.idle_s, "Seconds without requests after which its process stops; 0: never")
        ->transform(as_seconds())
        ->check(CLI::Range(0, 31'536'000))
        ->type_name("S")
        ->capture_default_str();
    command.add_option("--ready-limit", options.build.ready_limit_s, "Seconds to wait for the program to listen")
        ->transform(as_seconds())
        ->check(CLI::Range(1, 3600))
        ->type_name("S")
        ->capture_default_str();
    command.add_flag("--allow-unauthenticated", options.allow_unauthenticated, "Listen beyond loopback without --secret COVEY_HTTP_TOKEN");
    command.add_option("--env", options.job.environment, "Environment variable; NAME alone copies the local value; may be repeated")
        ->type_name("NAME=VALUE")
        ->allow_extra_args(false)
        ->check(check_by(check_app_variable));
    add_secret_option(command, options.build.secrets);
    command.get_option("--secret")->check(check_by(check_app_variable));
    add_bundle_options(command, options.job.bundle);
    add_mesh_options(command, options.job.mesh, "a JSON object");
}

}  // namespace

void add_apps(command_line& line) {
    add_deploy_command(line);
    CLI::App& group = *line.app.add_subcommand("app", "Manage the services of peerd deploy");
    group.require_subcommand(1);
    auto [list, listed] = line.add<mesh_options>(group, "list", "List the apps", run_app_list);
    add_mesh_options(list, listed, "a JSON array");
    for (const auto& [command, options] : {line.add<app_options>(group, "logs", "Print an app's latest output", run_app_logs),
                                           line.add<app_options>(group, "rollback", "Roll an app to its previous build", run_app_rollback),
                                           line.add<app_options>(group, "remove", "Stop an app and free its port", run_app_remove)}) {
        command.add_option("name", options.name, "Name of the app")->required()->check(check_by(check_record_name));
        add_mesh_options(command, options.job.mesh);
    }
}

}  // namespace peerd
