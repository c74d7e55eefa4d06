// The requests for apps.
#pragma once

#include <peerd/client/app_directory.hpp>
#include <peerd/client/app_options.hpp>
#include <peerd/common/losses.hpp>

namespace peerd::client {

struct app_view {
    std::string name;
    app_definition app;
    app_survey survey;
};
/// `only`: a name, or empty for all.
std::vector<app_view> view_apps(observer& looking, const std::string& only = {});
app_view scale(observer& looking, const std::string& name, const app_limits& limits);
/// It also has the output of a first deployment that has failed.
std::string read_app_log(observer& looking, const std::string& name);
/// Waits up to `timeout_s` for its last commits. Returns what was lost meanwhile, or up to `max_age_ms` earlier.
data_losses delete_app(observer& looking, const std::string& name, std::int64_t max_age_ms = 0, double timeout_s = 30);

struct deployment {
    app_view now;
    data_losses losses;  ///< of the replicas that it has replaced
};
deployment deploy(observer& looking, const app_options& options);
/// Throws what `deploy` would before it starts a replica, and changes nothing. Returns what it would send.
sent_items check(observer& looking, const app_options& options);
deployment roll_back(observer& looking, const std::string& name, rollback_kind kind);

/// What has become of one app of several.
struct app_outcome {
    enum class fate : std::uint8_t { unchanged, deployed, rolled_back, removed };
    fate state = fate::unchanged;
    std::optional<deployment> result;
    std::optional<failure_report> failure;  ///< if it is `deployed`, that of undoing it
    std::optional<sent_items> sent;         ///< after a dry run
};
/// Is called with the name of an app, from any thread, before that is changed. May be empty, and may throw.
using roll_hook = std::function<void(const std::string&)>;
/// Checks all before it changes one, and takes the others back if one does not start. The outcomes are in the same order.
std::vector<app_outcome> deploy_all(observer& looking, std::vector<app_options> all, const roll_hook& before_roll, bool is_dry_run);

}  // namespace peerd::client
