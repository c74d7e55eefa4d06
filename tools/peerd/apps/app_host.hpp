// The remote functions behind `peerd deploy` and `peerd app`. They need the deploy role, or are limited to a user's own
// apps. Any daemon may be asked unless stated.
#pragma once

#include <peerd/apps/replica_policy.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <map>
#include <string>

namespace peerd {

inline constexpr std::uint32_t default_replica_drain_s = 60;

struct app_status {
    std::string state;     ///< "idle", "starting", "running", "unhealthy", "failed" or "down"
    std::int32_t pid = 0;  ///< of a replica in that state
    std::uint64_t starts = 0;
    std::string failure;  ///< of the last process, with its last error output
};

struct replica_status {
    std::string id;
    std::string machine;
    std::uint64_t build = 0;
    replica_state state = replica_state::queued;
    std::int32_t pid = 0;
    std::string reason;  ///< why it is queued
};

struct app_details {
    app_status status;
    std::uint64_t load = 0;
    std::vector<replica_status> replicas;
};

/// Identifies an app's record and its rollout in progress, each with 0 for none.
struct app_base {
    std::uint64_t current = 0;
    std::uint64_t rollout = 0;
};

/// What a deployment starts from.
struct app_snapshot {
    app_base base;
    std::optional<app_version> version;  ///< the current one in full. That of a local app says whether it sees GPUs
    bool has_files = false;              ///< that its command does not name
    bool has_image = false;              ///< or packages
};

enum class rollback_kind : std::uint8_t {
    build,
    with_settings,  ///< except those that decide who has access
    undo,           ///< of the caller's own deployment: all settings, but a token stays
};

struct app_request {
    std::string name;
    std::string listen;                     ///< for gateways without an address; empty: keep it, or pick a loopback port
    std::vector<gateway_address> gateways;  ///< empty: keep them, or use the daemon that is asked
    std::optional<app_version> version;     ///< nothing: roll back
    bool allow_unauthenticated = false;
    app_base base{};  ///< from which `version` has its settings
    rollback_kind rollback = rollback_kind::build;
};

/// The options of `peerd app scale`. One that is missing stays as it is.
struct app_limits {
    std::optional<std::uint32_t> min, max, concurrency, max_requests, idle_s;
};

/// Has all daemons apply the latest records.
covey::task<void> refresh_daemons(record_store& records);

/// Throws if the value of that secret would give an app beyond loopback a weak token.
covey::task<void> check_new_token(record_store& records, const std::string& secret, const std::string& value);

/// Changes the current version, and keeps its replicas unless it stops being local.
covey::task<app_definition> scale_app(covey::context& ctx, std::string name, app_limits limits);
/// Records a rollout, and returns when the new version serves alone. The rollout continues if the caller or this daemon is lost.
covey::task<app_definition> roll_app(covey::context& ctx, app_request request);
/// Makes the checks of `roll_app`, and changes nothing.
covey::task<void> check_app_request(covey::context& ctx, app_request request);
/// Returns false if there is no such app. On a gateway it waits for the replicas to end.
covey::task<bool> remove_app(covey::context& ctx, std::string name);
/// Leaves out arguments and environment.
covey::task<std::map<std::string, app_definition>> list_app_definitions(covey::context& ctx);
/// Ask a gateway. Queued replicas are missing; `list_jobs` has them.
app_details tell_app_details(covey::context& ctx, const std::string& name);
covey::task<app_snapshot> tell_app_version(covey::context& ctx, std::string name);
inline constexpr const char* missing_token_warning = "the gateway cannot read the app's token, so it refuses requests";
/// Returns what is wrong with the app's token and replicas on this daemon.
std::vector<std::string> tell_app_warnings(covey::context& ctx, const std::string& name);

}  // namespace peerd
