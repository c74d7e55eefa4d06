#include <peerd/client/secrets.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/client/app_directory.hpp>

namespace peerd::client {

namespace {

void warn_of_old_values(observer& looking, const std::string& secret) try {
    const app_directory mesh(looking);
    for (const auto& [name, app] : mesh.apps) {
        const app_version& version = app.versions.at(0);
        for (const std::string& each : version.build.secrets) {
            if (each != secret && (!owner_in(name).empty() || without_owner(each) != secret)) continue;
            if (each == version.secret_of_token()) continue;
            warn_user("running replicas of app ", name, " keep their value of ", secret,
                      ", while new ones get this one; deploy it again to replace them all");
        }
    }
} catch (const std::runtime_error&) {
    warn_user("the secret is set, but the apps could not be listed; running replicas keep their value");
}

}  // namespace

std::vector<std::string> secret_names(observer& looking) { return looking.call(covey::on(find_state_daemon(looking)), list_secrets); }

void require_secrets(observer& looking, const std::vector<std::string>& names) {
    const auto is_checked = [](const std::string& name) { return name != functions_key_secret && owner_in(name).empty(); };
    if (std::ranges::none_of(names, is_checked)) return;
    const std::vector<std::string> known = secret_names(looking);
    for (const std::string& each : names) {
        if (is_checked(each) && std::ranges::count(known, each) == 0)
            throw_failure(failure_code::not_found, "there is no secret " + each, "add it with peerd secret set");
    }
}

bool store_secret(observer& looking, const std::string& name, const std::string& value) {
    const covey::call_options there = covey::on(find_state_daemon(looking));
    const bool replaces = std::ranges::count(looking.call(there, list_secrets), name) != 0;
    looking.call(there, set_secret, name, value);
    warn_of_old_values(looking, name);
    return replaces;
}

void delete_secret(observer& looking, const std::string& name) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const std::vector<std::string> users = looking.call(covey::on(daemon), list_secret_users, name);
    if (!looking.call(covey::on(daemon), remove_secret, name)) throw_failure(failure_code::not_found, "there is no secret " + name);
    for (const std::string& user : users) warn_user(user, " names ", name, ", and cannot start a process without it");
}

std::string functions_key(observer& looking) { return looking.call(covey::on(find_state_daemon(looking)), tell_functions_key); }

}  // namespace peerd::client
