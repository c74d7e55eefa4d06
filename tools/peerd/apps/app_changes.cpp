#include <peerd/apps/app_changes.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/apps/replica_host.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// Gateways can be added and removed while one stays, and each keeps its address.
std::vector<gateway_address> next_gateways(const std::optional<app_definition>& current, const app_request& request, daemon_id asked) {
    std::vector<gateway_address> gateways = request.gateways;
    if (gateways.empty() && !current) gateways.push_back({asked, {}, {}});
    if (gateways.empty()) {
        for (const gateway_address& each : current->gateways) gateways.push_back({each.daemon, {}, {}});
    }
    const auto refuse_move = [](const gateway_address& from) {
        throw_failure(failure_code::conflict, "the app is at " + from.listen + " on " + from.machine,
                      "to move it, use peerd app remove first");
    };
    bool keeps_one = false;
    for (gateway_address& each : gateways) {
        const gateway_address* const before = current ? current->gateway_on(each.daemon) : nullptr;
        if (each.listen.empty()) each.listen = request.listen;
        if (each.listen.empty()) each.listen = before != nullptr ? before->listen : current ? current->gateways[0].listen : "127.0.0.1:0";
        if (before == nullptr) continue;
        const bool takes_any_port = each.listen == before->listen.substr(0, before->listen.rfind(':')) + ":0";
        if (each.listen != before->listen && !takes_any_port) refuse_move(*before);
        each = *before;
        keeps_one = true;
    }
    if (current && !keeps_one) refuse_move(current->gateways[0]);
    return gateways;
}

/// A port that already serves without a token may go on.
void protect_open_ports(const app_definition& app, const std::optional<app_definition>& current) {
    for (const gateway_address& each : app.gateways) {
        const bool is_allowed = current && current->gateway_on(each.daemon) != nullptr && !current->versions[0].has_token();
        if (!each.is_exposed() || app.versions[0].has_token() || is_allowed) continue;
        throw_failure(failure_code::insecure_bind, "other machines can reach " + each.listen,
                      declared_rules(app.versions[0]).is_tcp
                          ? "add --allow-unauthenticated if the program asks all clients for a password, also those from 127.0.0.1"
                          : "add --secret COVEY_HTTP_TOKEN, or --allow-unauthenticated");
    }
}

void check_gateway_options(const app_version& version) {
    const gateway_settings gateway = decode_settings(version.options.extras).gateway;
    const std::string& key = version.options.route_by;
    try {
        check_route_key(key);
    } catch (const std::runtime_error& e) {
        throw_failure(failure_code::bad_argument, e.what());
    }
    check_gateway_settings(gateway);
    if (gateway.is_tcp && version.has_token())
        throw_failure(failure_code::bad_argument, "with --tcp the gateway reads nothing, so it cannot check a token",
                      "leave the token out or --unset it, and give the program its password under another name than COVEY_HTTP_TOKEN");
    if (gateway.is_tcp && (reads_requests(gateway) || (!key.empty() && key != "client")))
        throw_failure(failure_code::bad_argument, "--tcp cannot have options that need HTTP, such as --tls-cert, --host or --prefix",
                      "leave them out, or --unset them");
}

/// Returns the previous build with the current settings. A read-only volume's version belongs to a build.
app_version with_all_settings_of(app_version current, const app_version& previous) {
    app_build& build = current.build;
    const app_build& old = previous.build;
    std::tie(build.number, build.program, build.blobs, build.argv, build.by) =
        std::tie(old.number, old.program, old.blobs, old.argv, old.by);
    job_settings now = decode_settings(current.options.extras), before = decode_settings(previous.options.extras);
    for (auto& [path, version] : now.volume_versions) {
        if (before.volume_versions.contains(path) && before.volumes[path] == now.volumes[path]) version = before.volume_versions[path];
    }
    current.options.extras = encode_settings(now);
    return current;
}

/// Returns the previous build and its settings, with the current token, gateway options and exclusions.
app_version with_access_of(const app_version& current, app_version previous) {
    const job_settings now = decode_settings(current.options.extras);
    job_settings before = decode_settings(previous.options.extras);
    for (const std::string& each : {previous.secret_of_token(), current.secret_of_token()}) std::erase(previous.build.secrets, each);
    if (current.has_token()) previous.build.secrets.push_back(current.secret_of_token());
    before.gateway = now.gateway;
    before.replica.excluded = now.replica.excluded;
    previous.options.extras = encode_settings(before);
    return previous;
}

void roll_back(std::vector<app_version>& versions, rollback_kind kind) {
    if (versions.size() < 2) throw_failure(failure_code::conflict, "the app has no previous build");
    const app_version& current = versions[0];
    app_version& previous = versions[1];
    if (kind != rollback_kind::undo || (current.has_token() && !previous.has_token())) {
        previous = kind == rollback_kind::build ? with_all_settings_of(current, previous) : with_access_of(current, previous);
        previous.forget_version_id();
    }
    std::swap(versions[0], versions[1]);
}

}  // namespace

bool has_same_program(const std::vector<app_version>& versions) {
    const auto contents = [](const app_version& each) {
        return std::tuple(each.build.program, each.build.argv, decode_settings(each.options.extras).volume_versions);
    };
    return versions.size() > 1 && contents(versions[0]) == contents(versions[1]);
}

app_definition next_definition(const std::optional<app_definition>& current, const app_request& request, daemon_id asked) {
    app_definition app = current.value_or(app_definition());
    if (!request.version) {
        roll_back(app.versions, request.rollback);
        return app;
    }
    app_version added = *request.version;
    added.build.number = 1;
    for (const app_version& each : app.versions) added.build.number = std::max(added.build.number, each.build.number + 1);
    app.versions.insert(app.versions.begin(), added);
    app.versions.resize(std::min<std::size_t>(app.versions.size(), 2));
    app.gateways = next_gateways(current, request, asked);
    check_app(app);
    check_gateway_options(added);
    if (!request.allow_unauthenticated) protect_open_ports(app, current);
    if (!app.is_local()) {
        job_spec spec = replica_spec(std::string(app_job_prefix) + request.name + ":0", app, 0);
        spec.id = request.name;
        check_job_spec(spec);
    }
    return app;
}

}  // namespace peerd
