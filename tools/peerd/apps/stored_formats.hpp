// The values of secrets, schedules and apps in the record store. Each begins with a line such as "covey-app 1".
#pragma once

#include <peerd/apps/cron.hpp>
#include <peerd/records/records.hpp>

#include <covey/core/endpoint.hpp>
#include <covey/net/key.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

inline constexpr std::string_view apps_prefix = "app/";
inline constexpr std::string_view rollouts_prefix = "rollout/";
inline constexpr std::string_view schedules_prefix = "schedule/";
inline constexpr std::string_view secrets_prefix = "secret/";
inline constexpr std::string_view gateway_keys_prefix = "gateway-keys/";

// Decoding throws std::runtime_error for damage and for a newer version.

inline constexpr std::size_t max_secret_bytes = std::size_t{64} << 10;
/// Throws std::runtime_error unless the name can be that of an environment variable. An owner may precede it.
void check_secret_name(const std::string& name);
/// Encrypts with AES-256-GCM. The result opens only under the same name.
std::string seal_secret(const covey::net::cluster_key& key, const std::string& name, std::string_view value);
std::string open_secret(const std::vector<covey::net::cluster_key>& keys, const std::string& name, std::string_view sealed);

/// The secret with the tokens of apps that name no other, and the variable in which every app gets its token.
inline constexpr const char* token_secret = "COVEY_HTTP_TOKEN";
/// The secret with which an owner's Python programs sign pickles. Each Python function has it.
inline constexpr const char* functions_key_secret = "COVEY_FUNCTIONS_KEY";
/// Returns the name among these that is that variable of any owner, or an empty text.
std::string find_token_secret(const std::vector<std::string>& secrets, const std::string& variable = token_secret);
/// Returns the tokens in its value, one for each line. Gateways accept all, and programs get the first.
std::vector<std::string> tokens_in(std::string_view value);
/// Begins a gateway_settings::tls_cert or tls_key that is not a file.
inline constexpr std::string_view secret_source = "secret:";

struct schedule_record {
    schedule_rule rule;
    schedule_progress progress;
    std::string job;  ///< as `encode_job` writes it
};
std::string encode_schedule(const schedule_record& schedule);
schedule_record decode_schedule(std::string_view value);

struct app_build {
    std::uint64_t number = 0;  ///< counts the app's deployments from 1
    std::string program;       ///< the hash of its bundle
    std::vector<std::string> blobs;
    std::vector<std::string> argv;
    std::vector<std::string> environment;
    std::vector<std::string> secrets;  ///< names
    std::uint32_t idle_s = 300;        ///< 0: it always runs
    std::uint32_t ready_limit_s = 60;
    std::string by;
};

inline constexpr std::uint32_t max_replicas = 256;
inline constexpr const char* no_health_check = "none";

/// The options of `peerd deploy` with these names.
struct replica_options {
    std::uint32_t min = 0;
    std::uint32_t max = 1;
    std::uint32_t concurrency = 8;
    std::uint32_t max_requests = 0;
    std::uint32_t peers = 1;
    std::uint32_t cpus = 0;
    std::uint32_t gpus = 0;
    std::uint32_t memory_mib = 0;
    std::map<std::string, std::uint32_t> resources;
    std::map<std::string, std::string> where;
    std::string health;
    std::uint32_t health_timeout_s = 30;
    std::string route_by;
    std::map<std::string, std::string> extras;  ///< each replica's job_settings, encoded

    friend bool operator==(const replica_options&, const replica_options&) = default;
};

struct app_version {
    app_build build;
    replica_options options;

    /// Returns the name of the secret with its tokens, or an empty text.
    std::string secret_of_token() const;
    bool has_token() const { return !secret_of_token().empty(); }
    /// Keeps it from being local.
    void keep_scheduled();
    /// Call it after changing a copy of another, so that it gets replicas of its own.
    void forget_version_id();
};

/// A gateway is a daemon that serves an app's port.
struct gateway_address {
    daemon_id daemon = 0;
    std::string machine;
    std::string listen;

    /// Returns true if other machines can reach it.
    bool is_exposed() const { return !covey::endpoint::parse(listen).is_loopback(); }
};

struct app_definition {
    std::vector<gateway_address> gateways;
    std::vector<app_version> versions;  ///< the current one, then the previous one if there is any
    std::uint64_t version_id = 0;       ///< identifies the current one; computed by decoding

    /// Returns true if it is one process that reserves nothing, and belongs on the only gateway.
    bool is_plain() const;
    /// Returns true if there is nothing to schedule: it is plain, and writes no volume.
    bool is_local() const;
    /// Call it before changing the first version's limits, so that its replicas continue. It needs a `version_id`.
    void keep_version_id();
    /// Returns null if that daemon is none.
    const gateway_address* gateway_on(daemon_id daemon) const;
};
/// Throws std::runtime_error for one that cannot be run.
void check_app(const app_definition& app);
/// Throws std::runtime_error for a value that replica_options::health cannot have.
void check_health_path(const std::string& path);
std::string encode_app_definition(const app_definition& app);
app_definition decode_app_definition(std::string_view value);
/// Up to version 4, an app's --exclude patterns are in the JSON of its bundle's manifest.
std::vector<std::string> exclusions_in_manifest(std::string_view json);

/// A deployment in progress. It replaces the app's record when it has succeeded.
struct app_rollout {
    std::uint64_t id = 0;
    std::string failure;  ///< not empty: it was given up
    app_definition app;
};
std::string encode_rollout(const app_rollout& rollout);
app_rollout decode_rollout(std::string_view value);

/// The tls_certificate::pin of each certificate that a gateway may show, by "HOST:PORT". Its record is named by its decimal id.
using gateway_keys = std::map<std::string, std::vector<std::string>>;
std::string encode_gateway_keys(const gateway_keys& keys);
gateway_keys decode_gateway_keys(std::string_view value);

}  // namespace peerd
