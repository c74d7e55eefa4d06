#include <peerd/apps/secrets.hpp>

#include <peerd/apps/app_host.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

constexpr std::size_t max_secrets = 1024;

struct wrong_secrets_key : std::runtime_error {
    using std::runtime_error::runtime_error;
};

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
    throw_failure(failure_code::conflict, "this daemon has no key for secrets",
                  "run `peerd keygen secrets.key`, and give every peerd up that --secrets-key");
}

covey::task<void> secret_store::add_to_job(const job_spec& spec, launch_options& launch) const {
    if (spec.settings.secrets.empty()) co_return;
    std::vector<std::string> variables;
    try {
        variables = co_await reveal(spec.settings.secrets);
    } catch (const wrong_secrets_key& e) {
        if (m_records.daemons().size() > 1) throw host_fault(e.what());
        throw;
    }
    launch.variables.insert(launch.variables.end(), variables.begin(), variables.end());
    for (const std::string& each : variables) launch.secrets.push_back(each.substr(each.find('=') + 1));
}

std::string secret_store::open(const std::string& name, const record_map& sealed) const {
    const auto found = sealed.find(secret_key_of(name));
    if (found == sealed.end() || found->second.version == 0)
        throw_failure(failure_code::not_found, "there is no secret " + name, "add it with peerd secret set");
    try {
        return open_secret(keys(), name, found->second.value);
    } catch (const std::runtime_error& e) {
        throw wrong_secrets_key(e.what());
    }
}

covey::task<std::string> secret_store::find_fault() const {
    const std::string prefix(secrets_prefix);
    const record_map sealed = co_await m_records.list(prefix);
    std::size_t unreadable = 0;
    for (const auto& each : sealed) {
        try {
            open(each.first.substr(prefix.size()), sealed);
        } catch (const wrong_secrets_key&) {
            ++unreadable;
        }
    }
    if (unreadable == 0) co_return std::string();
    if (m_keys.empty()) co_return "it has no --secrets-key, so jobs with secrets run elsewhere";
    co_return "its --secrets-key cannot decrypt " + std::to_string(unreadable) + " of " + std::to_string(sealed.size()) + " secrets";
}

covey::task<std::vector<std::string>> secret_store::reveal(std::vector<std::string> names) const {
    std::vector<std::string> variables;
    for (const std::string& name : names) {
        const std::string key = secret_key_of(name);
        const record stored = co_await m_records.get(key);
        record suspended;
        if (stored.version == 0) suspended = co_await m_records.get(suspended_prefix + key);
        if (suspended.version != 0)
            throw_failure(failure_code::conflict, "the secret " + name + " is from a backup, and may have been replaced since",
                          "set it again, or run `peerd confirm " + name + "`");
        std::string value = open(name, {{key, stored}});
        std::string variable = without_owner(name);
        if (variable == token_secret && value.find('\n') != value.npos && !tokens_in(value).empty()) value = tokens_in(value).front();
        variables.push_back(variable.append("=").append(value));
    }
    co_return variables;
}

covey::task<std::vector<std::string>> list_secrets(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    const std::string prefix(secrets_prefix);
    const record_map all = co_await records.list(prefix);
    std::vector<std::string> shared, names;
    if (who.is_user) shared = co_await shared_with(records, who.name, shared_kind::secret);
    for (const auto& each : all) {
        const std::string name = each.first.substr(prefix.size());
        if (who.owns(name) || std::ranges::count(shared, name) != 0) names.push_back(who.shown(name));
    }
    co_return names;
}

covey::task<void> set_secret(covey::context& ctx, std::string name, std::string value) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    name = who.own(name);
    const std::string key = secret_key_of(name), owner = owner_in(name), prefix(secrets_prefix);
    const record_map all = co_await records.list(prefix);
    if (count_records_of(owner, all, prefix) >= max_secrets && !all.contains(key))
        throw_failure(failure_code::overloaded, "there are 1024 secrets already", "remove some");
    co_await check_new_token(records, name, value);
    record_changes changes;
    changes[key] = seal_secret(state_service<secret_store>().keys().front(), name, value);
    changes[suspended_prefix + key] = std::nullopt;
    const bool has_existed = co_await overwrite_records(records, changes);
    audit(who, has_existed ? "secret replace" : "secret set", name);
    co_await refresh_daemons(records);  // gateways use the new value when this returns
}

covey::task<std::vector<std::string>> list_secret_users(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    name = who.own(name);
    record_request request;
    request.prefixes = {std::string(apps_prefix), std::string(schedules_prefix)};
    const record_result result = co_await state_service<record_store>().execute(std::move(request));
    std::vector<std::string> users;
    for (const auto& each : result.records) {
        try {
            const std::string& value = each.second.value;
            const std::vector<std::string> names = each.first.starts_with(apps_prefix)
                                                       ? all_secrets(decode_app_definition(value).versions.front())
                                                       : decode_job(decode_schedule(value).job).spec.settings.secrets;
            if (std::ranges::count(names, name) == 0) continue;
            const std::size_t slash = each.first.find('/');
            const std::string user = each.first.substr(slash + 1);
            users.push_back(who.owns(user) ? each.first.substr(0, slash) + " " + who.shown(user)
                                           : "another person's " + each.first.substr(0, slash));
        } catch (const std::exception&) {
            // An unreadable record must not prevent a removal.
        }
    }
    co_return users;
}

covey::task<std::string> tell_secrets_key_path(covey::context& ctx) { co_return for_deployer<secret_store>(ctx).key_file(); }

covey::task<bool> remove_secret(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    name = who.own(name);
    record_changes changes;
    for (const std::string& key : {secret_key_of(name), share_key(shared_kind::secret, name)})
        changes[key] = changes[suspended_prefix + key] = std::nullopt;
    const bool has_existed = co_await overwrite_records(state_service<record_store>(), changes);
    if (has_existed) audit(who, "secret remove", name);
    if (has_existed) co_await refresh_daemons(state_service<record_store>());  // gateways refuse a token when this returns
    co_return has_existed;
}

covey::task<std::string> tell_functions_key(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    const auto& secrets = state_service<secret_store>();
    const std::string name = who.own(functions_key_secret), key = secret_key_of(name);
    record stored = co_await records.get(key);
    if (stored.version == 0) {
        const std::string made = covey::net::cluster_key::generate().to_text();
        const bool is_first = co_await records.put(key, 0, seal_secret(secrets.keys().front(), name, made.substr(0, made.find('\n'))));
        if (is_first) audit(who, "secret set", name);
        stored = co_await records.get(key);
    }
    co_return secrets.open(name, {{key, stored}});
}

}  // namespace peerd

template struct covey::expose<peerd::list_secrets>;
template struct covey::expose<peerd::list_secret_users>;
template struct covey::expose<peerd::set_secret>;
template struct covey::expose<peerd::remove_secret>;
template struct covey::expose<peerd::tell_functions_key>;
template struct covey::expose<peerd::tell_secrets_key_path>;
