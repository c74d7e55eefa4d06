#include <peerd/client/roll_warnings.hpp>

#include <peerd/apps/replica_host.hpp>
#include <peerd/client/app_options.hpp>

#include <algorithm>
#include <chrono>
#include <cstdio>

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

}  // namespace

void warn_of_written_files(app_directory& mesh, covey::peer_id gateway, const std::string& name) {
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
        std::fprintf(stderr, "peerd: warning: app %s has written %s, which new replicas do not get; keep such files in a --volume\n",
                     name.c_str(), printable(each.substr(replica_has_written.size())).c_str());
    }
}

void warn_of_exchanged_options(const app_definition& app) {
    if (app.versions.size() < 2) return;
    name_own_settings("restores", app.versions[0], app.versions[1]);
    name_own_settings("drops", app.versions[1], app.versions[0]);
}

}  // namespace peerd::client
