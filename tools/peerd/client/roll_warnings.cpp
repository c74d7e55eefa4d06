#include <peerd/client/roll_warnings.hpp>

#include <peerd/apps/replica_host.hpp>
#include <peerd/client/app_options.hpp>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <tuple>

namespace peerd::client {

namespace {

/// They are what a deployment without options would drop.
std::vector<std::string> settings_as_options(const app_version& version) {
    app_options none;
    return carry_over(none, version, 1);
}

void name_own_settings(const char* verb, const app_version& version, const app_version& other) {
    const std::vector<std::string> others = settings_as_options(other);
    std::string text;
    for (const std::string& each : settings_as_options(version)) {
        if (std::ranges::count(others, each) == 0) text.append(text.empty() ? "" : ", ").append(each);
    }
    if (!text.empty()) std::fprintf(stderr, "peerd: warning: this rollback %s %s\n", verb, printable(text).c_str());
}

bool has_equal_builds(const app_definition& app) {
    const auto contents = [](const app_version& each) {
        const job_settings settings = decode_settings(each.options.extras);
        return std::tuple(each.build.program, each.build.argv, each.build.environment, settings_as_options(each), settings.volumes,
                          settings.volume_versions);
    };
    return app.versions.size() > 1 && contents(app.versions[0]) == contents(app.versions[1]);
}

/// Returns true for text such as `port = 5432`, but not for `--port=5432` or `db_port=5432`.
bool assigns_port(std::string_view text) {
    constexpr std::string_view name = "port", separators = " \t\n;$";
    for (std::size_t at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
        if (at != 0 && separators.find(text[at - 1]) == std::string_view::npos) continue;
        const std::string_view rest = text.substr(at + name.size());
        const std::size_t value = rest.find_first_not_of(" ='\"");
        if (rest.find('=') < value && value < rest.size() && rest[value] >= '0' && rest[value] <= '9') return true;
    }
    return false;
}

}  // namespace

void warn_of_own_port_variable(const std::vector<std::string>& argv) {
    for (const std::string& each : argv) {
        if (!assigns_port(each)) continue;
        for (std::size_t at = each.find("{port}"); at != std::string::npos; at = each.find("{port}", at + 1)) {
            if (at != 0 && each[at - 1] == '$') continue;
            std::fputs("peerd: warning: the command sets its own variable port, but {port} becomes the replica's port\n", stderr);
            return;
        }
    }
}

void warn_of_changed_prefix(const app_version& previous, const gateway_settings& next) {
    const auto seen_prefix = [](const gateway_settings& each) { return each.keeps_prefix ? each.prefix.value_or("") : std::string(); };
    if (seen_prefix(decode_settings(previous.options.extras).gateway) == seen_prefix(next)) return;
    std::fputs("peerd: warning: during the roll, new replicas get paths by the previous --prefix and --keep-prefix, and may answer 404\n",
               stderr);
}

void warn_of_repeated_build(const app_definition& app) {
    if (!has_equal_builds(app) || app.versions[0].build.number <= 2) return;  // the second build displaces none
    std::fputs("peerd: this build is the same as the last, and only two are kept, so a rollback reaches no earlier one\n", stderr);
}

void warn_of_written_files(app_directory& mesh, covey::peer_id gateway, const std::string& name, const char* fate) {
    constexpr std::size_t max_machines = 4;  // replicas run one program, so a few show what it writes
    constexpr std::chrono::seconds deadline(3);
    std::set<std::string> machines, contents;
    try {
        const app_details details = ask_daemon(mesh.looking, gateway, deadline, tell_app_details, name);
        for (const replica_status& each : details.replicas) {
            if (machines.size() < max_machines) machines.insert(each.machine);
        }
        for (const covey::member& daemon : mesh.daemons) {
            if (daemon.state() != covey::member_state::alive || (daemon.id() != gateway && !machines.contains(daemon.name()))) continue;
            const std::vector<std::string> said = ask_daemon(mesh.looking, daemon.id(), deadline, tell_app_contents, name);
            contents.insert(said.begin(), said.end());
        }
    } catch (const std::runtime_error&) {
        // A daemon that is old or lost must not prevent the change, which may be the repair.
    }
    for (const std::string& each : contents) {
        if (!each.starts_with(replica_has_written)) continue;
        std::fprintf(stderr, "peerd: warning: app %s has written %s, which %s; keep such files in a --volume\n", name.c_str(),
                     printable(each.substr(replica_has_written.size())).c_str(), fate);
    }
}

void warn_of_exchanged_options(const app_definition& app) {
    if (app.versions.size() < 2) return;
    if (has_equal_builds(app))
        std::fputs("peerd: warning: this rollback changes nothing, because both kept builds are the same; deploy an earlier one\n", stderr);
    warn_of_changed_prefix(app.versions[1], decode_settings(app.versions[0].options.extras).gateway);
    name_own_settings("restores", app.versions[0], app.versions[1]);
    name_own_settings("drops", app.versions[1], app.versions[0]);
}

}  // namespace peerd::client
