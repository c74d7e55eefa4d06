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

struct app_request {
    std::string name;
    std::string listen;                     ///< for gateways without an address; empty: keep it, or pick a loopback port
    std::vector<gateway_address> gateways;  ///< empty: keep them, or use the daemon that is asked
    std::optional<app_version> version;     ///< nothing: exchange the current and the previous one
    bool allow_unauthenticated = false;
};

/// The options of `peerd app scale`. One that is missing stays as it is.
struct app_limits {
    std::optional<std::uint32_t> min, max, concurrency, max_requests, idle_s;
};

/// Has all daemons apply the latest records.
covey::task<void> refresh_daemons(record_store& records);

/// Changes the current version, and keeps its replicas unless it stops being local.
covey::task<app_definition> scale_app(covey::context& ctx, std::string name, app_limits limits);
/// For daemons. Throws unless this one could be a gateway of the version.
covey::task<void> check_app_gateway(covey::context& ctx, app_version version);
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
/// Returns the current version in full, if there is one. That of a local app says whether it sees GPUs.
covey::task<std::optional<app_version>> tell_app_version(covey::context& ctx, std::string name);
/// Returns `build_has_files` if the current build has files that its command does not name, and `build_has_image` for an image or packages.
covey::task<std::vector<std::string>> tell_app_contents(covey::context& ctx, std::string name);
inline constexpr const char* missing_token_warning = "the gateway cannot read the app's token, so it refuses requests";
/// Returns what is wrong with the app's token and replicas on this daemon.
std::vector<std::string> tell_app_warnings(covey::context& ctx, const std::string& name);

}  // namespace peerd
