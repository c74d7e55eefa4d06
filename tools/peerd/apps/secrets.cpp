#include <peerd/apps/secrets.hpp>

#include <peerd/apps/app_host.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

constexpr std::size_t max_secrets = 1024;

std::string secret_key_of(const std::string& name) {
    check_secret_name(name);
    return std::string(secrets_prefix) + name;
}

std::vector<std::string> all_secrets(const app_version& version) {
    std::vector<std::string> names = gateway_secrets(version);
    names.insert(names.end(), version.build.secrets.begin(), version.build.secrets.end());
    return names;
}

}  // namespace

secret_store::secret_store(record_store& records, const std::string& key_file) : m_records(records) {
    try {
        if (!key_file.empty()) m_keys = covey::net::cluster_key::load_all(key_file);
        if (!key_file.empty()) m_key_file = std::filesystem::absolute(key_file);
    } catch (const covey::error& e) {
        throw std::runtime_error("--secrets-key: " + covey::detail::without_code(e.code(), e.what()));
    }
}

const std::vector<covey::net::cluster_key>& secret_store::keys() const {
    if (!m_keys.empty()) return m_keys;
    throw std::runtime_error(
        "this daemon has no key for secrets; run `peerd keygen secrets.key`, and give every peerd up that --secrets-key");
}

covey::task<void> secret_store::add_to_job(const job_spec& spec, launch_options& launch) const {
    const std::vector<std::string> names = spec.settings.secrets;
    if (names.empty()) co_return;
    const std::vector<std::string> variables = co_await reveal(names);
    launch.adjustments.emplace_back(
        [variables](program& what, std::uint32_t) { what.environment.insert(what.environment.end(), variables.begin(), variables.end()); });
}

std::string secret_store::open(const std::string& name, const record_map& sealed) const {
    const auto found = sealed.find(secret_key_of(name));
    if (found == sealed.end() || found->second.version == 0)
        throw std::runtime_error("there is no secret " + name + "; add it with peerd secret set");
    return open_secret(keys(), name, found->second.value);
}

covey::task<std::vector<std::string>> secret_store::reveal(std::vector<std::string> names) const {
    std::vector<std::string> variables;
    for (const std::string& name : names) {
        const std::string key = secret_key_of(name);
        const record stored = co_await m_records.get(key);
        std::string value = open(name, {{key, stored}});
        if (name == token_secret && value.find('\n') != value.npos && !tokens_in(value).empty()) value = tokens_in(value).front();
        variables.push_back(std::string(name).append("=").append(value));
    }
    co_return variables;
}

covey::task<std::vector<std::string>> list_secrets(covey::context& ctx) {
    const std::string prefix(secrets_prefix);
    const record_map all = co_await for_deployer<record_store>(ctx).list(prefix);
    std::vector<std::string> names;
    names.reserve(all.size());
    for (const auto& each : all) names.push_back(each.first.substr(prefix.size()));
    co_return names;
}

covey::task<void> set_secret(covey::context& ctx, std::string name, std::string value) {
    const std::vector<std::string> names = co_await list_secrets(ctx);
    if (names.size() >= max_secrets && std::find(names.begin(), names.end(), name) == names.end())
        throw std::runtime_error("there are 1024 secrets already; remove some");
    record_changes changes;
    changes[secret_key_of(name)] = seal_secret(state_service<secret_store>().keys().front(), name, value);
    const bool has_existed = co_await overwrite_records(state_service<record_store>(), changes);
    if (has_existed || name == token_secret)
        co_await refresh_daemons(state_service<record_store>());  // gateways use the new value when this returns
}

covey::task<std::vector<std::string>> list_secret_users(covey::context& ctx, std::string name) {
    record_request request;
    request.prefixes.emplace_back(apps_prefix);
    request.prefixes.emplace_back(schedules_prefix);
    const record_result result = co_await for_deployer<record_store>(ctx).execute(std::move(request));
    std::vector<std::string> users;
    for (const auto& each : result.records) {
        try {
            const std::string& value = each.second.value;
            const std::vector<std::string> names = each.first.starts_with(apps_prefix)
                                                       ? all_secrets(decode_app_definition(value).versions.front())
                                                       : decode_job(decode_schedule(value).job).spec.settings.secrets;
            if (std::find(names.begin(), names.end(), name) != names.end()) users.emplace_back(each.first).at(each.first.find('/')) = ' ';
        } catch (const std::exception&) {
            // An unreadable record must not prevent a removal.
        }
    }
    co_return users;
}

covey::task<std::string> tell_secrets_key_path(covey::context& ctx) { co_return for_deployer<secret_store>(ctx).key_file(); }

covey::task<bool> remove_secret(covey::context& ctx, std::string name) {
    auto& records = for_deployer<record_store>(ctx);
    record_changes changes;
    changes[secret_key_of(name)] = std::nullopt;
    co_return co_await overwrite_records(records, changes);
}

}  // namespace peerd

template struct covey::expose<peerd::list_secrets>;
template struct covey::expose<peerd::list_secret_users>;
template struct covey::expose<peerd::set_secret>;
template struct covey::expose<peerd::remove_secret>;
template struct covey::expose<peerd::tell_secrets_key_path>;
