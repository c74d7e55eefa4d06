#include <peerd/apps/user_apps.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/apps/replica_host.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/user_jobs.hpp>

namespace peerd {

/// A local replica would have all GPUs of its daemon, and escape its owner's quota.
void adopt_request(const caller& who, app_request& request) {
    request.name = who.own(request.name);
    if (!who.is_user || !request.version) return;
    auto& [build, options] = *request.version;
    job_settings given = decode_settings(options.extras);
    given.secrets = build.secrets;
    given = adopt_settings(who, std::move(given));
    if (given.ranks || given.max_peers || given.array.tasks || given.array.total || given.array.batch || !given.after.empty() ||
        !given.outputs.empty())
        throw_failure(failure_code::bad_argument, "an app takes none of the options that only jobs have");
    for (std::optional<std::string>* const source : {&given.gateway.tls_cert, &given.gateway.tls_key}) {
        if (*source && (*source)->starts_with(secret_source))
            *source = std::string(secret_source) + who.stored((*source)->substr(secret_source.size()));
    }
    build.secrets = std::exchange(given.secrets, {});
    build.by = who.name;
    options.extras = encode_settings(given);
    request.version->keep_scheduled();
}

void show_version(const caller& who, app_version& version) {
    if (!who.is_user) return;
    job_settings settings = decode_settings(version.options.extras);
    for (std::string& each : version.build.secrets) each = who.shown(each);
    for (auto& each : settings.volumes) each.second = who.shown(each.second);
    for (std::optional<std::string>* const source : {&settings.gateway.tls_cert, &settings.gateway.tls_key}) {
        if (*source && (*source)->starts_with(secret_source))
            *source = std::string(secret_source) + who.shown((*source)->substr(secret_source.size()));
    }
    version.options.extras = encode_settings(settings);
}

covey::task<void> check_app_of_user(record_store& records, std::string name, const app_definition& app) {
    constexpr std::uint16_t first_open_port = 1024;
    constexpr std::size_t max_apps_of_user = 32;
    const std::string user = owner_in(name);
    if (user.empty()) co_return;
    job_spec replica = replica_spec(std::string(app_job_prefix) + name + ":0", app, 0);
    for (const auto* const source : {&replica.settings.gateway.tls_cert, &replica.settings.gateway.tls_key}) {
        if (*source && !(*source)->starts_with(secret_source))
            throw_failure(failure_code::auth_failed, "not allowed: a user's certificate cannot be a file of the gateway",
                          "store it as a secret, and write secret:NAME");
    }
    for (const gateway_address& each : app.gateways) {
        if (const std::uint16_t port = covey::endpoint::parse(each.listen).port; port != 0 && port < first_open_port)
            throw_failure(failure_code::auth_failed, "not allowed: ports below 1024 are for the apps of administrators");
    }
    for (std::string& each : gateway_secrets(app.versions.at(0))) replica.settings.secrets.push_back(std::move(each));
    co_await require_shares(records, replica);
    const record_map own = co_await records.list(std::string(apps_prefix) + with_owner(user, ""));
    if (own.size() >= max_apps_of_user && !own.contains(std::string(apps_prefix) + name))
        throw_failure(failure_code::overloaded, user + " has 32 apps already", "remove some");
}

}  // namespace peerd
