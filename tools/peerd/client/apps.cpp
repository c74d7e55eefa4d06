#include <peerd/client/apps.hpp>

#include <peerd/apps/app_logs.hpp>
#include <peerd/client/running_volumes.hpp>
#include <peerd/client/volume_client.hpp>

namespace peerd::client {

std::vector<app_view> view_apps(observer& looking, const std::string& only) {
    app_directory mesh(looking);
    const std::vector<job_record> jobs = list_submitted(looking, false);
    std::vector<app_view> all;
    for (const auto& [name, app] : mesh.apps) {
        if (only.empty() || name == only) all.push_back({name, app, survey_app(mesh, name, jobs)});
    }
    return all;
}

app_view scale(observer& looking, const std::string& name, const app_limits& limits) {
    app_directory mesh(looking);
    const covey::peer_id daemon = mesh.require_gateway(mesh.app(name).gateways);
    app_definition app;
    show_deployment(mesh, daemon, name, [&] { app = looking.call(covey::on(daemon), scale_app, name, limits); });
    return {name, app, survey_app(mesh, name, {})};
}

std::string read_app_log(observer& looking, const std::string& name) {
    app_directory mesh(looking);
    replica_logs logs;
    for_each_machine(looking, [&](const covey::member& m) {
        if (daemon_id_of(m) != 0) merge_logs(logs, ask_daemon(looking, m.id(), records_deadline, tell_replica_logs, name));
    });
    if (logs.empty()) mesh.app(name);
    return format_logs(logs);
}

/// An app whose first deployment is in progress is not listed yet.
data_losses delete_app(observer& looking, const std::string& name, std::int64_t max_age_ms, double timeout_s) {
    app_directory mesh(looking);
    covey::peer_id daemon = mesh.first;
    std::optional<running_volumes> written;
    if (mesh.apps.contains(name)) {
        daemon = mesh.find_gateway(mesh.app(name).gateways).value_or(daemon);
        if (may_write_volumes(mesh.app(name))) written.emplace(looking, name, mesh.app(name), max_age_ms);
    }
    if (!looking.call(covey::on(daemon), remove_app, name)) mesh.app(name);
    return written ? written->await_last_commits(timeout_s, true, true) : data_losses();
}

}  // namespace peerd::client
