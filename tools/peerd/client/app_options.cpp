#include <peerd/client/app_options.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/bundles/local_program.hpp>
#include <peerd/common/text.hpp>

#include <algorithm>
#include <ranges>

namespace peerd {

namespace {

std::string whole_text(const std::string& text) { return text; }
std::string name_before_sign(const std::string& text) { return text.substr(0, text.find('=')); }
std::string secret_variable(const std::string& name) { return without_owner(name); }

/// Takes each previous setting, and keeps it unless the command names or unsets it.
class setting_carrier {
public:
    explicit setting_carrier(const app_options& options)
        : m_named(options.job.given), m_unset(options.unset.begin(), options.unset.end()) {}

    /// Returns false if the command unsets the option, or that entry of it.
    bool keeps(const std::string& option, const std::string& entry = {}) {
        const std::string name = option.substr(2), whole = name + "=" + entry;
        m_known.insert({name, whole});
        return !m_unset.contains("all") && !m_unset.contains(name) && !m_unset.contains(whole);
    }

    template <class T>
    void value(const std::string& option, T& now, const T& before) {
        if (keeps(option) && !m_named.contains(option)) now = before;
    }

    /// The command's entries replace all.
    void list(const std::string& option, std::vector<std::string>& now, const std::vector<std::string>& before) {
        entries(option, now, m_named.contains(option) ? std::vector<std::string>() : before, whole_text);
    }

    /// An entry replaces one with the same key, and the others come before it.
    void entries(const std::string& option, std::vector<std::string>& now, const std::vector<std::string>& before,
                 std::string (*key_of)(const std::string&)) {
        std::vector<std::string> kept;
        keeps(option);
        for (const std::string& each : before) {
            const auto is_same = [&](const std::string& other) { return key_of(other) == key_of(each); };
            if (keeps(option, key_of(each)) && std::ranges::none_of(now, is_same)) kept.push_back(each);
        }
        now.insert(now.begin(), kept.begin(), kept.end());
    }

    template <class T>
    void pairs(const std::string& option, std::vector<std::string>& now, const std::map<std::string, T>& before) {
        std::vector<std::string> texts;
        texts.reserve(before.size());
        for (const auto& [name, each] : before) texts.push_back(covey::detail::concat({name, "=", each}));
        entries(option, now, texts, name_before_sign);
    }

    /// Call it last. A script may unset an entry again and again.
    void check_unset() const {
        for (const std::string& each : m_unset) {
            if (!m_known.contains(name_before_sign(each)))
                throw_misuse("--unset " + printable(each) +
                             ": an app has no such setting; write an option's name, as in --unset volume=data");
            if (!m_known.contains(each)) warn_user("the app has no ", each, " to unset");
        }
    }

private:
    const std::set<std::string>& m_named;
    const std::set<std::string> m_unset;
    std::set<std::string> m_known{"all"};
};

void carry_replica_options(setting_carrier& carry, app_options& options, const replica_options& before) {
    replica_options& now = options.replicas;
    carry.value("--min", now.min, before.min);
    carry.value("--max", now.max, before.max);
    if (!options.job.given.contains("--max")) now.max = std::max(now.max, now.min);
    // The first --max-requests replaces the default of this option.
    const bool is_default = before.max_requests == 0 && before.concurrency == replica_options().concurrency;
    carry.value("--concurrency", now.concurrency, is_default ? now.concurrency : before.concurrency);
    carry.value("--max-requests", now.max_requests, before.max_requests);
    carry.value("--peers", now.peers, before.peers);
    carry.value("--cpus", now.cpus, before.cpus);
    carry.value("--gpus", now.gpus, before.gpus);
    carry.value("--memory-mib", now.memory_mib, before.memory_mib);
    carry.pairs("--resource", options.job.resources, before.resources);
    carry.pairs("--where", options.job.where, before.where);
    carry.value("--health", now.health, before.health);
    carry.value("--health-timeout", now.health_timeout_s, before.health_timeout_s);
    carry.value("--route-by", now.route_by, before.route_by);
}

void carry_gateway_options(setting_carrier& carry, gateway_settings& now, const gateway_settings& before) {
    carry.list("--host", now.hosts, before.hosts);
    carry.list("--model", now.models, before.models);
    carry.list("--public", now.public_paths, before.public_paths);
    carry.list("--cors-origin", now.cors_origins, before.cors_origins);
    carry.value("--prefix", now.prefix, before.prefix);
    carry.value("--keep-prefix", now.keeps_prefix, before.keeps_prefix && now.prefix);
    carry.value("--access-log", now.has_access_log, before.has_access_log);
    carry.value("--pass-token", now.passes_token, before.passes_token);
    carry.value("--tcp", now.is_tcp, before.is_tcp);
    carry.list("--trusted-proxy", now.trusted_proxies, before.trusted_proxies);
    carry.value("--request-timeout", now.request_timeout_s, before.request_timeout_s);
    const bool keeps_key = !now.tls_cert && carry.keeps("--tls-cert");
    carry.value("--tls-cert", now.tls_cert, before.tls_cert);
    carry.value("--tls-key", now.tls_key, keeps_key ? before.tls_key : std::nullopt);
}

/// A token replaces the previous one, except that the common one, which callers need too, never replaces an app's own.
void carry_secrets(setting_carrier& carry, app_options& options, const app_version& previous, const gateway_settings& before) {
    std::optional<std::string>& own = options.job.spec.settings.gateway.token_secret;
    std::vector<std::string> others = previous.build.secrets;
    const std::string token = previous.secret_of_token();
    std::erase(others, token);
    std::erase_if(others, [&options](const std::string& each) { return sets_variable_of(options.job.environment, each); });
    const bool has_token = own || (!before.token_secret && !find_token_secret(options.build.secrets).empty());
    carry.entries("--secret", options.build.secrets, others, secret_variable);
    const bool keeps_own = carry.keeps("--token-secret");
    if (token.empty() || !(before.token_secret ? keeps_own : carry.keeps("--secret", secret_variable(token))) || has_token) return;
    options.build.secrets.push_back(token);
    own = before.token_secret;
}

/// Some variables are copied from the command's own without being named. Those of an --env-file are one setting.
void carry_variables(setting_carrier& carry, app_options& options, std::vector<std::string> before, std::vector<std::string> of_file) {
    const auto is_of_file = [&of_file](const std::string& each) { return std::ranges::count(of_file, name_before_sign(each)) != 0; };
    if (!carry.keeps("--env-file") || options.job.given.contains("--env-file")) {
        std::erase_if(before, is_of_file);
    } else {
        for (const std::string& each : options.job.environment) std::erase(of_file, name_before_sign(each));
        options.job.spec.settings.replica.file_variables = of_file;
    }
    for (const std::string& secret : options.build.secrets)
        std::erase_if(before, [&](const std::string& each) { return name_before_sign(each) == secret_variable(secret); });
    for (const std::string& copied : job_environment({}))
        std::erase_if(before, [&copied](const std::string& each) { return variable_name(each) == variable_name(copied); });
    carry.entries("--env", options.job.environment, before, name_before_sign);
}

void carry_volumes(setting_carrier& carry, job_settings& now, const job_settings& before) {
    carry.keeps("--volume");
    for (const auto& [path, name] : before.volumes) {
        const auto folder = before.volume_folders.find(path);
        const bool keeps_path = carry.keeps("--volume", path), keeps_name = carry.keeps("--volume", name);
        if (!keeps_path || !keeps_name || now.volumes.contains(path)) continue;
        now.volumes[path] = name + "@latest";  // so that no version is chosen
        if (folder != before.volume_folders.end()) now.volume_folders.insert(*folder);
        if (before.read_only_volumes.contains(path)) now.read_only_volumes[path] = 1;
        if (before.shared_volumes.contains(path)) now.shared_volumes[path] = 1;
    }
    carry.value("--commit-every", now.commit_every_s, before.commit_every_s);
}

void carry_exclusions(setting_carrier& carry, app_options& options, const replica_settings& before) {
    const auto patterns = std::ranges::to<std::vector>(std::views::values(before.excluded));
    carry.entries("--exclude", options.job.bundle.excluded, patterns, whole_text);
    std::map<std::uint64_t, std::string>& stored = options.job.spec.settings.replica.excluded;
    for (const std::string& each : options.job.bundle.excluded) stored.emplace(stored.size(), each);
}

/// A local app sees its gateway's GPUs by itself, and an app that reserves GPUs has its own.
void carry_gateway_gpus(setting_carrier& carry, app_options& options, std::size_t gateways) {
    app_definition app{std::vector<gateway_address>(gateways), {{{}, options.replicas}}};
    const bool is_placed = !options.job.where.empty() || !options.job.resources.empty();
    if (options.replicas.gpus != 0 || (app.is_plain() && !is_placed) || !carry.keeps("--gpus")) return;
    const bool can_keep = gateways == 1 && options.replicas.peers == 1 && !is_placed;
    options.job.spec.settings.replica.shares_gateway_gpus = can_keep;
    if (!can_keep) warn_user("replicas that are placed elsewhere cannot use the gateway's GPUs; add --gpus");
}

}  // namespace

void carry_over(app_options& options, const app_version& previous, std::size_t gateways) {
    setting_carrier carry(options);
    const job_settings before = decode_settings(previous.options.extras);
    job_settings& now = options.job.spec.settings;
    carry_replica_options(carry, options, previous.options);
    carry_gateway_options(carry, now.gateway, before.gateway);
    if (now.gateway.tls_cert) options.job.bundle.key_file = now.gateway.tls_key.value_or(*now.gateway.tls_cert);
    carry_secrets(carry, options, previous, before.gateway);
    carry_volumes(carry, now, before);
    carry.value("--idle", options.build.idle_s, previous.build.idle_s);
    carry.value("--ready-limit", options.build.ready_limit_s, previous.build.ready_limit_s);
    carry.value("--drain-timeout", now.replica.drain_timeout_s, before.replica.drain_timeout_s);
    carry.value("--stop-grace", now.stop_grace_s, before.stop_grace_s);
    carry.value("--health-timeout", now.replica.health_timeout_s, before.replica.health_timeout_s);
    carry.value("--disposable-files", now.replica.has_disposable_files, before.replica.has_disposable_files);
    const bool needs_http = reads_requests(now.gateway) || !find_token_secret(options.build.secrets).empty();
    now.gateway.is_mixed = before.gateway.is_mixed && carry.keeps("--tcp") && !now.gateway.is_tcp && !needs_http;
    carry_exclusions(carry, options, before.replica);
    carry_variables(carry, options, previous.build.environment, before.replica.file_variables);
    if (before.replica.shares_gateway_gpus) carry_gateway_gpus(carry, options, gateways);
    carry.check_unset();
}

void keep_volume_versions(job_settings& settings, const job_settings& given, const app_version& previous) {
    const job_settings before = decode_settings(previous.options.extras);
    for (const auto& [path, version] : before.volume_versions) {
        if (given.volumes.contains(path) || !settings.read_only_volumes.contains(path)) continue;
        settings.volume_versions[path] = version;
        tell_user("this build keeps version ", version, " of the volume ", before.volumes.at(path),
                  "; give its --volume again for the latest");
    }
}

}  // namespace peerd
