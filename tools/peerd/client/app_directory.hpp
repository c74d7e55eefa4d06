// What the requests for apps know of a cluster.
#pragma once

#include <peerd/apps/app_host.hpp>
#include <peerd/client/requests.hpp>

#include <covey/call/remote.hpp>

#include <algorithm>
#include <set>

namespace peerd {

/// A view of the mesh's apps, and of the daemons that serve them.
struct app_directory {
    explicit app_directory(observer& connection)
        : looking(connection),
          first(find_state_daemon(looking)),
          daemons(state_daemons(looking)),
          apps(looking.call(covey::on(first), list_app_definitions)) {}

    const app_definition& app(const std::string& name) const {
        const auto found = apps.find(name);
        if (found == apps.end()) throw_failure(failure_code::not_found, "there is no app " + name, "`peerd app list` lists the apps");
        return found->second;
    }
    /// Prefers the daemon that has already answered.
    std::optional<covey::peer_id> find_gateway(const std::vector<gateway_address>& gateways) {
        std::multimap<std::pair<bool, bool>, covey::peer_id> ranked;
        for (const covey::member& m : daemons) {
            if (std::any_of(gateways.begin(), gateways.end(), [&m](const auto& each) { return each.daemon == daemon_id_of(m); }))
                ranked.emplace(std::pair(m.id() != first, m.state() != covey::member_state::alive), m.id());
        }
        if (ranked.empty()) return std::nullopt;
        looking.wait_for(ranked.begin()->second);
        return ranked.begin()->second;
    }
    covey::peer_id require_gateway(const std::vector<gateway_address>& gateways) {
        if (const auto daemon = find_gateway(gateways)) return *daemon;
        throw_failure(failure_code::conflict, "the app's machine, " + gateways.at(0).machine + ", is down",
                      "start it, or use peerd app remove");
    }

    observer& looking;
    covey::peer_id first;
    std::vector<covey::member> daemons;
    std::map<std::string, app_definition> apps;
    std::set<covey::peer_id> silent;  ///< daemons that have not answered, and are not asked about further apps
};

/// What the daemons of an app say.
struct app_survey {
    app_details details;                        ///< from a gateway that serves, if one does
    std::map<daemon_id, std::string> failures;  ///< why a gateway does not serve
    std::vector<std::string> warnings;          ///< with those failures, unless the details have them
};

std::string url_of(const app_definition& app, const gateway_address& gateway);
/// Returns the first that serves, or else the first.
const gateway_address& shown_gateway(const app_definition& app, const app_survey& survey);
void print_app_warnings(const std::string& name, const app_survey& survey);

/// `jobs`: the active ones, among which are its queued replicas.
app_survey survey_app(app_directory& mesh, const std::string& name, const std::vector<job_record>& jobs);
/// Calls `work`, which deploys the app through `gateway`. If that takes long, it says on standard error what the replicas are doing.
void show_deployment(app_directory& mesh, covey::peer_id gateway, const std::string& name, const std::function<void()>& work);

}  // namespace peerd
