#include <peerd/client/app_options.hpp>

#include <peerd/bundles/local_program.hpp>
#include <peerd/client/hidden_variables.hpp>
#include <peerd/common/text.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

std::string option_text(const std::string& value) { return value; }
std::string option_text(std::uint64_t value) { return std::to_string(value); }
template <class T>
std::string option_text(const std::optional<T>& value) {
    return option_text(value.value_or(T()));
}

std::string whole_text(const std::string& text) { return text; }
std::string name_before_sign(const std::string& text) { return text.substr(0, text.find('=')); }
std::string secret_variable(const std::string& name) { return without_owner(name); }

/// Takes each previous setting, and either keeps it or names it.
struct setting_carrier {
    const std::set<std::string>& named;
    bool keeps;
    std::vector<std::string> dropped{};

    /// Returns true if the caller must keep it.
    bool take(std::string text) {
        if (!keeps) dropped.push_back(std::move(text));
        return keeps;
    }

    template <class T>
    void value(const std::string& option, T& now, const T& before, const T& usual = T()) {
        if (before != usual && before != now && !named.contains(option) && take(option + " " + option_text(before))) now = before;
    }

    void flag(const char* option, bool& now, bool before) { now = now || (before && take(option)); }

    /// An entry replaces one with the same key. Only keys are named, because the values of variables may be private.
    void list(const std::string& option, std::vector<std::string>& now, const std::vector<std::string>& before,
              std::string (*key_of)(const std::string&) = whole_text) {
        const std::vector<std::string> given = now;
        for (const std::string& each : before) {
            const auto is_same = [&](const std::string& other) { return key_of(other) == key_of(each); };
            if (std::ranges::none_of(given, is_same) && take(option + " " + key_of(each))) now.push_back(each);
        }
    }

    template <class T>
    void pairs(const std::string& option, std::vector<std::string>& now, const std::map<std::string, T>& before) {
        std::vector<std::string> texts;
        texts.reserve(before.size());
        for (const auto& [name, each] : before) texts.push_back(name + "=" + option_text(each));
        list(option, now, texts, name_before_sign);
    }
};

void carry_replica_options(setting_carrier& carry, app_options& options, const replica_options& before) {
    const replica_options usual;
    replica_options& now = options.replicas;
    carry.value("--min", now.min, before.min);
    if (before.max > now.max) carry.value("--max", now.max, before.max);
    carry.value("--concurrency", now.concurrency, before.concurrency, before.max_requests != 0 && carry.keeps ? 0 : usual.concurrency);
    carry.value("--max-requests", now.max_requests, before.max_requests);
    carry.value("--peers", now.peers, before.peers, usual.peers);
    carry.value("--cpus", now.cpus, before.cpus);
    carry.value("--gpus", now.gpus, before.gpus);
    carry.value("--memory-mib", now.memory_mib, before.memory_mib);
    carry.pairs("--resource", options.job.resources, before.resources);
    carry.pairs("--where", options.job.where, before.where);
    carry.value("--health", now.health, before.health);
    carry.value("--health-timeout", now.health_timeout_s, before.health_timeout_s, usual.health_timeout_s);
    carry.value("--route-by", now.route_by, before.route_by);
}

void carry_gateway_options(setting_carrier& carry, gateway_settings& now, const gateway_settings& before) {
    carry.list("--host", now.hosts, before.hosts);
    carry.list("--model", now.models, before.models);
    carry.list("--public", now.public_paths, before.public_paths);
    carry.list("--cors-origin", now.cors_origins, before.cors_origins);
    carry.value("--prefix", now.prefix, before.prefix);
    carry.flag("--keep-prefix", now.keeps_prefix, before.keeps_prefix);
    carry.flag("--access-log", now.has_access_log, before.has_access_log);
    carry.flag("--own-login", now.has_own_login, before.has_own_login);
    carry.list("--trusted-proxy", now.trusted_proxies, before.trusted_proxies);
    carry.value("--request-timeout", now.request_timeout_s, before.request_timeout_s);
    if (now.tls_cert) return;
    carry.value("--tls-cert", now.tls_cert, before.tls_cert);
    carry.value("--tls-key", now.tls_key, before.tls_key);
}

/// A token of either kind replaces the previous one.
void carry_secrets(setting_carrier& carry, app_options& options, const app_version& previous, const gateway_settings& before) {
    std::optional<std::string>& own = options.job.spec.settings.gateway.token_secret;
    std::vector<std::string> others = previous.build.secrets;
    const std::string token = previous.secret_of_token();
    std::erase(others, token);
    if (carry.keeps) std::erase_if(others, [&options](const std::string& each) { return sets_variable_of(options.job.environment, each); });
    const bool has_token = own || !find_token_secret(options.build.secrets).empty();
    carry.list("--secret", options.build.secrets, others, secret_variable);
    if (token.empty() || has_token || !carry.take((before.token_secret ? "--token-secret " : "--secret ") + token)) return;
    options.build.secrets.push_back(token);
    own = before.token_secret;
}

/// Some variables are copied from the command's own without being named.
void carry_variables(setting_carrier& carry, app_options& options, std::vector<std::string> before) {
    for (const std::string& secret : options.build.secrets)
        std::erase_if(before, [&](const std::string& each) { return carry.keeps && name_before_sign(each) == secret_variable(secret); });
    for (const std::string& copied : job_environment({}))
        std::erase_if(before, [&copied](const std::string& each) { return variable_name(each) == variable_name(copied); });
    carry.list("--env", options.job.environment, before, name_before_sign);
}

void carry_volumes(setting_carrier& carry, job_settings& now, const job_settings& before) {
    for (const auto& [path, name] : before.volumes) {
        const auto folder = before.volume_folders.find(path);
        const bool has_folder = folder != before.volume_folders.end(), is_read_only = before.read_only_volumes.contains(path);
        const bool is_shared = before.shared_volumes.contains(path);
        std::string text = "--volume " + name;
        if (has_folder) text.append("/").append(folder->second);
        if (now.volumes.contains(path) || !carry.take(text.append("=").append(path).append(is_read_only ? ":ro"
                                                                                           : is_shared  ? ":shared"
                                                                                                        : "")))
            continue;
        now.volumes[path] = name + "@latest";  // so that no version is chosen
        if (has_folder) now.volume_folders.insert(*folder);
        if (is_read_only) now.read_only_volumes[path] = 1;
        if (is_shared) now.shared_volumes[path] = 1;
    }
    carry.value("--commit-every", now.commit_every_s, before.commit_every_s);
}

/// A local app sees its gateway's GPUs by itself, and an app that reserves GPUs has its own.
void carry_gateway_gpus(setting_carrier& carry, app_options& options, std::size_t gateways) {
    app_definition app{std::vector<gateway_address>(gateways), {{{}, options.replicas}}};
    const bool is_placed = !options.job.where.empty() || !options.job.resources.empty();
    if (options.replicas.gpus != 0 || (app.is_plain() && !is_placed)) return;
    const bool can_keep = carry.keeps && gateways == 1 && options.replicas.peers == 1 && !is_placed;
    options.job.spec.settings.replica.shares_gateway_gpus = can_keep;
    if (!can_keep) carry.dropped.emplace_back("the use of its gateway's GPUs (--gpus reserves some)");
}

}  // namespace

std::vector<std::string> carry_over(app_options& options, const app_version& previous, std::size_t gateways) {
    setting_carrier carry{options.given, options.keeps_options};
    const job_settings before = decode_settings(previous.options.extras);
    job_settings& now = options.job.spec.settings;
    const app_build usual;
    carry_replica_options(carry, options, previous.options);
    carry_gateway_options(carry, now.gateway, before.gateway);
    carry_secrets(carry, options, previous, before.gateway);
    carry_volumes(carry, now, before);
    carry.value("--idle", options.build.idle_s, previous.build.idle_s, usual.idle_s);
    carry.value("--ready-limit", options.build.ready_limit_s, previous.build.ready_limit_s, usual.ready_limit_s);
    carry.value("--drain-timeout", now.replica.drain_timeout_s, before.replica.drain_timeout_s);
    carry.value("--stop-grace", now.stop_grace_s, before.stop_grace_s);
    if (carry.keeps && !now.replica.health_timeout_s) now.replica.health_timeout_s = before.replica.health_timeout_s;
    carry_variables(carry, options, previous.build.environment);
    if (before.replica.shares_gateway_gpus) carry_gateway_gpus(carry, options, gateways);
    return std::move(carry.dropped);
}

void keep_volume_versions(job_settings& settings, const job_settings& given, const app_version& previous) {
    const job_settings before = decode_settings(previous.options.extras);
    for (const auto& [path, version] : before.volume_versions) {
        if (given.volumes.contains(path) || !before.read_only_volumes.contains(path)) continue;
        settings.volume_versions[path] = version;
        std::fprintf(stderr, "peerd: this build keeps version %s of the volume %s; give its --volume again for the latest\n",
                     std::to_string(version).c_str(), printable(before.volumes.at(path)).c_str());
    }
}

}  // namespace peerd
