#include <peerd/apps/stored_formats.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/owners.hpp>
#include <peerd/records/record_json.hpp>

#include <covey/core/hash.hpp>

#include <algorithm>
#include <array>
#include <memory>
#include <stdexcept>

#include <openssl/evp.h>
#include <openssl/rand.h>

namespace peerd {

PEERD_JSON_FIELDS(schedule_rule, cron, zone, missed, overlap)
PEERD_JSON_FIELDS(schedule_progress, handled, pending, started, skipped)
PEERD_JSON_FIELDS(app_build, number, program, blobs, argv, environment, secrets, idle_s, ready_limit_s, by)
PEERD_JSON_FIELDS(replica_options, min, max, concurrency, max_requests, peers, cpus, gpus, memory_mib, resources, where, health,
                  health_timeout_s, route_by, extras)
PEERD_JSON_FIELDS(app_version, build, options)
PEERD_JSON_FIELDS(gateway_address, daemon, machine, listen)
PEERD_JSON_FIELDS(app_definition, gateways, versions)
PEERD_JSON_FIELDS(app_rollout, id, failure)

namespace {

constexpr int app_format = 5;
constexpr const char* token_extra = "gateway/token-secret";
constexpr const char* first_id_extra = "app/first-id";    // of a version that was scaled, without its daemon
constexpr const char* scheduled_extra = "app/scheduled";  // it stays so, because becoming local would replace its replicas
constexpr int secret_nonce_bytes = 12;
constexpr int secret_tag_bytes = 16;

std::string format_line(const std::string& kind, int version = 1) { return "covey-" + kind + " " + std::to_string(version) + "\n"; }

[[noreturn]] void reject_damaged(const std::string& kind) { throw std::runtime_error("the stored " + kind + " is damaged"); }

std::string_view after_format_line(std::string_view value, const std::string& kind, int max_version = 1) {
    for (int version = 1; version <= max_version; ++version) {
        if (const std::string line = format_line(kind, version); value.starts_with(line)) return value.substr(line.size());
    }
    if (!value.starts_with("covey-" + kind + " ")) reject_damaged(kind);
    throw_failure(failure_code::too_old, "the stored " + kind + " has a newer format", "upgrade peerd");
}

/// Version 1 has one gateway and default options. The later ones have the present layout.
app_definition read_first_app_format(const nlohmann::json& json) {
    app_definition app{{json.get<gateway_address>()}, {}};
    for (const nlohmann::json& each : json.at("builds")) app.versions.push_back({each.get<app_build>(), {}});
    return app;
}

/// Up to version 4, a program could write to its folder, and got the token unless it had its own login. Without options that need HTTP,
/// its gateways tunnelled other protocols. See job_settings.cpp for the keys.
void migrate_to_fifth_format(app_version& version) {
    std::map<std::string, std::string>& extras = version.options.extras;
    const bool needs_http =
        version.has_token() || std::ranges::any_of(extras, [](const auto& each) { return each.first.starts_with("gateway/"); });
    if (extras.erase("gateway/own-login") == 0 && version.has_token()) extras["gateway/pass-token"] = "1";
    if (!needs_http) extras["gateway/mixed"] = "1";
    extras["app/disposable-files"] = extras["app/migrated"] = "1";
}

const unsigned char* as_openssl_bytes(std::string_view text) { return reinterpret_cast<const unsigned char*>(text.data()); }

/// Encrypts and writes `tag`, or decrypts and checks it. Returns nothing on failure.
std::optional<std::string> apply_secret_cipher(bool encrypts, const covey::net::cluster_key& key, const std::string& name,
                                               std::string_view nonce, std::string_view input, std::string& tag) {
    std::array<std::byte, 32> derived{};
    const std::string purpose = format_line("secret") + name;
    key.derive(std::as_bytes(std::span(purpose)), derived);
    const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
    EVP_CIPHER_CTX* const cipher = owner.get();
    std::string output(input.size(), '\0');
    auto* const out = reinterpret_cast<unsigned char*>(output.data());
    int written = 0;
    const bool has_worked = cipher != nullptr &&
                            EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), nullptr, reinterpret_cast<const unsigned char*>(derived.data()),
                                              as_openssl_bytes(nonce), encrypts ? 1 : 0) == 1 &&
                            EVP_CipherUpdate(cipher, out, &written, as_openssl_bytes(input), static_cast<int>(input.size())) == 1 &&
                            (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, secret_tag_bytes, tag.data()) == 1) &&
                            EVP_CipherFinal_ex(cipher, out + written, &written) == 1 &&
                            (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, secret_tag_bytes, tag.data()) == 1);
    OPENSSL_cleanse(derived.data(), derived.size());
    return has_worked ? std::optional(std::move(output)) : std::nullopt;
}

}  // namespace

void check_secret_name(const std::string& whole) {
    const std::string name = check_owner_in(whole);
    const bool is_valid = !name.empty() && name.size() <= 128 && (name[0] < '0' || name[0] > '9') &&
                          name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_") == std::string::npos;
    // The text is not quoted: it may be NAME=VALUE.
    if (!is_valid)
        throw_failure(
            failure_code::bad_argument,
            "a secret's name is that of an environment variable: up to 128 letters, digits and '_', and it cannot begin with a digit");
}

std::string seal_secret(const covey::net::cluster_key& key, const std::string& name, std::string_view value) {
    check_secret_name(name);
    if (value.empty() || value.size() > max_secret_bytes || value.find('\0') != std::string_view::npos)
        throw_failure(failure_code::bad_argument, "a secret has 1 byte to 64 KiB and no NUL byte", "encode binary data with base64");
    std::string nonce(secret_nonce_bytes, '\0');
    std::string tag(secret_tag_bytes, '\0');
    std::optional<std::string> encrypted;
    if (RAND_bytes(reinterpret_cast<unsigned char*>(nonce.data()), secret_nonce_bytes) == 1)
        encrypted = apply_secret_cipher(true, key, name, nonce, value, tag);
    if (!encrypted) throw std::runtime_error("OpenSSL cannot encrypt the secret");
    return format_line("secret") + nonce + tag + *encrypted;
}

std::string open_secret(const std::vector<covey::net::cluster_key>& keys, const std::string& name, std::string_view sealed) {
    constexpr std::size_t header_bytes = secret_nonce_bytes + secret_tag_bytes;
    const std::string_view body = after_format_line(sealed, "secret");
    if (body.size() <= header_bytes || body.size() > header_bytes + max_secret_bytes) reject_damaged("secret");
    std::string tag(body.substr(secret_nonce_bytes, secret_tag_bytes));
    for (const covey::net::cluster_key& key : keys) {
        if (auto value = apply_secret_cipher(false, key, name, body, body.substr(header_bytes), tag)) return std::move(*value);
    }
    throw std::runtime_error("cannot decrypt the secret " + name + ": it is damaged, or was set with another peerd up --secrets-key");
}

std::vector<std::string> tokens_in(std::string_view value) {
    constexpr std::string_view white_space = " \t\r\n";
    std::vector<std::string> tokens;
    for (std::size_t at = 0; (at = value.find_first_not_of(white_space, at)) != value.npos; at += tokens.back().size()) {
        const std::string_view line = value.substr(at, value.find_first_of("\r\n", at) - at);
        tokens.emplace_back(line.substr(0, line.find_last_not_of(white_space) + 1));
    }
    return tokens;
}

std::string encode_schedule(const schedule_record& schedule) {
    const nlohmann::json head = {{"rule", schedule.rule}, {"progress", schedule.progress}};
    return format_line("schedule") + head.dump() + "\n" + schedule.job;
}

schedule_record decode_schedule(std::string_view value) {
    const std::string_view body = after_format_line(value, "schedule");
    const std::size_t end = body.find('\n');
    if (end == std::string_view::npos) reject_damaged("schedule");
    try {
        const nlohmann::json head = nlohmann::json::parse(body.substr(0, end));
        schedule_record schedule{head.at("rule"), head.at("progress"), std::string(body.substr(end + 1))};
        if (schedule.rule.missed > missed_policy::skip || schedule.rule.overlap > overlap_policy::allow) reject_damaged("schedule");
        return schedule;
    } catch (const std::exception&) {
        reject_damaged("schedule");
    }
}

std::string find_token_secret(const std::vector<std::string>& secrets, const std::string& variable) {
    const auto found =
        std::find_if(secrets.rbegin(), secrets.rend(), [&](const std::string& each) { return without_owner(each) == variable; });
    return found != secrets.rend() ? *found : "";
}

std::string app_version::secret_of_token() const {
    const auto own = options.extras.find(token_extra);
    return find_token_secret(build.secrets, own != options.extras.end() ? own->second : token_secret);
}

void app_version::keep_scheduled() { options.extras[scheduled_extra] = "1"; }

void app_version::forget_version_id() { options.extras.erase(first_id_extra); }

bool app_definition::is_local() const {
    const std::map<std::string, std::string>& extras = versions.front().options.extras;
    return is_plain() && std::ranges::none_of(extras, [&extras](const auto& each) {
               return each.first.starts_with("volume/") && !extras.contains("volume-read-only" + each.first.substr(each.first.find('/')));
           });
}

bool app_definition::is_plain() const {
    const replica_options& options = versions.front().options;
    return gateways.size() == 1 && options.max == 1 && options.peers == 1 && options.cpus == 0 && options.gpus == 0 &&
           options.memory_mib == 0 && options.resources.empty() && options.where.empty() && !options.extras.contains(scheduled_extra);
}

void app_definition::keep_version_id() {
    versions.at(0).options.extras[first_id_extra] = std::to_string(version_id ^ (is_plain() ? gateways[0].daemon : 0));
    if (!is_plain()) versions[0].keep_scheduled();
}

const gateway_address* app_definition::gateway_on(daemon_id daemon) const {
    const auto found = std::find_if(gateways.begin(), gateways.end(), [daemon](const auto& each) { return each.daemon == daemon; });
    return found != gateways.end() ? &*found : nullptr;
}

void check_app(const app_definition& app) {
    const auto require = [](bool holds, const char* rule) {
        if (!holds) throw_failure(failure_code::bad_argument, rule);
    };
    require(!app.gateways.empty() && !app.versions.empty(), "an app needs a daemon and a build");
    for (const gateway_address& each : app.gateways) {
        require(each.daemon != 0 && app.gateway_on(each.daemon) == &each, "--on must name each daemon once");
        static_cast<void>(covey::endpoint::parse(each.listen));
    }
    for (const auto& [build, options] : app.versions) {
        require(!build.argv.empty() && build.ready_limit_s != 0, "an app needs a program and a ready limit");
        require(options.max != 0 && options.max <= max_replicas && options.min <= options.max,
                "--max must be 1 to 256, and at least --min");
        require(options.concurrency != 0 && options.peers != 0 && options.health_timeout_s != 0,
                "--concurrency, -n and --health-timeout must be at least 1");
        check_health_path(options.health);
        const auto token = options.extras.find(token_extra);
        require(token == options.extras.end() || !find_token_secret(build.secrets, token->second).empty(),
                "--token-secret must be among an app's secrets");
    }
}

void check_health_path(const std::string& path) {
    const bool is_path =
        path.starts_with('/') && path.size() <= 1000 && std::all_of(path.begin(), path.end(), [](char c) { return c > ' ' && c <= '~'; });
    if (!is_path && !path.empty() && path != no_health_check)
        throw_failure(failure_code::bad_argument, "a health check is `none`, `grpc` or a path such as /healthz, in ASCII without spaces");
}

std::string encode_app_definition(const app_definition& app) {
    try {
        return format_line("app", app_format) + nlohmann::json(app).dump();
    } catch (const nlohmann::json::exception&) {
        throw_failure(failure_code::bad_argument, "an app's arguments and environment must be UTF-8");
    }
}

app_definition decode_app_definition(std::string_view value) {
    const std::string_view body = after_format_line(value, "app", app_format);
    try {
        const nlohmann::json json = nlohmann::json::parse(body);
        app_definition app = value.starts_with(format_line("app")) ? read_first_app_format(json) : json.get<app_definition>();
        check_app(app);
        if (!value.starts_with(format_line("app", app_format))) std::ranges::for_each(app.versions, migrate_to_fifth_format);
        // Running replicas carry this number, so a change to it replaces them.
        const std::map<std::string, std::string>& extras = app.versions[0].options.extras;
        const auto first_id = extras.find(first_id_extra);
        app.version_id = first_id != extras.end() ? std::stoull(first_id->second) : covey::fnv1a(nlohmann::json(app.versions[0]).dump());
        if (app.is_plain()) app.version_id ^= app.gateways[0].daemon;
        return app;
    } catch (const std::exception&) {
        reject_damaged("app");
    }
}

std::vector<std::string> exclusions_in_manifest(std::string_view json) {
    return nlohmann::json::parse(json).value("excluded", std::vector<std::string>());
}

std::string encode_rollout(const app_rollout& rollout) {
    const std::string head = nlohmann::json(rollout).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    return format_line("rollout") + head + "\n" + encode_app_definition(rollout.app);
}

app_rollout decode_rollout(std::string_view value) {
    const std::string_view body = after_format_line(value, "rollout");
    const std::size_t end = body.find('\n');
    app_rollout rollout;
    try {
        nlohmann::json::parse(body.substr(0, end)).get_to(rollout);
    } catch (const std::exception&) {
        reject_damaged("rollout");
    }
    if (end == std::string_view::npos || rollout.id == 0) reject_damaged("rollout");
    rollout.app = decode_app_definition(body.substr(end + 1));
    return rollout;
}

std::string encode_gateway_keys(const gateway_keys& keys) { return format_line("gateway-keys") + nlohmann::json(keys).dump(); }

gateway_keys decode_gateway_keys(std::string_view value) {
    const std::string_view body = after_format_line(value, "gateway-keys");
    try {
        return nlohmann::json::parse(body).get<gateway_keys>();
    } catch (const std::exception&) {
        reject_damaged("gateway-keys");
    }
}

}  // namespace peerd
