#include <peerd/observe/service_reader.hpp>

#include <peerd/access/rights.hpp>
#include <peerd/apps/app_host.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/observe/mesh_reader.hpp>

#include <covey/call/remote.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr covey::duration service_deadline = std::chrono::seconds(3);
constexpr std::size_t max_apps_shown = 200, max_daemons_asked = 32;

covey::task<app_details> ask_gateway(covey::peer_id gateway, std::string name) {
    app_details details;
    details.status.state = "down";
    details.status.failure = "none of its gateways is running";
    try {
        if (gateway) details = co_await covey::remote(covey::on(gateway, {.deadline = service_deadline}), tell_app_details, name);
    } catch (const std::exception& e) {
        details.status.state = "unknown";
        details.status.failure = "its gateway does not answer: " + words_of(e);
    }
    co_return details;
}

nlohmann::json shown_app(const std::string& name, const app_definition& app, const app_details& details) {
    const app_version& current = app.versions.at(0);
    const access_rules rules = declared_rules(current);
    nlohmann::json gateways = nlohmann::json::array(), replicas = nlohmann::json::array();
    for (const gateway_address& each : app.gateways)
        gateways.push_back({{"machine", each.machine}, {"url", (rules.needs_tls ? "https://" : "http://") + each.listen + rules.prefix}});
    for (const replica_status& each : details.replicas)
        replicas.push_back({{"id", each.id}, {"machine", each.machine}, {"build", each.build}, {"state", state_name(each.state)}});
    const std::string program = current.build.argv.empty() ? std::string() : current.build.argv[0];
    return {{"name", name},
            {"state", details.status.state},
            {"failure", details.status.failure},
            {"program", program.substr(program.rfind('/') + 1)},
            {"build", current.build.number},
            {"gateways", std::move(gateways)},
            {"hosts", rules.hosts},
            {"models", rules.models},
            {"min", current.options.min},
            {"max", current.options.max},
            {"replicas", std::move(replicas)}};
}

void add_apps(nlohmann::json& to, observer& client, const std::vector<covey::member>& daemons) {
    const auto apps = client.call(covey::on(daemons.at(0).id(), {.deadline = service_deadline}), list_app_definitions);
    std::vector<covey::task<app_details>> questions;
    for (const auto& [name, app] : apps) {
        if (questions.size() == max_apps_shown) break;
        covey::peer_id gateway;
        for (const covey::member& m : daemons) {
            if (!gateway && app.gateway_on(daemon_id_of(m)) != nullptr) gateway = m.id();
        }
        questions.push_back(ask_gateway(gateway, name));
    }
    to["apps_left_out"] = apps.size() - questions.size();
    auto app = apps.begin();
    for (const app_details& details : run_all(client.self(), std::move(questions))) {
        to["apps"].push_back(shown_app(app->first, app->second, details));
        ++app;
    }
}

/// Returns false unless it has both answers. What it cannot read stays as it was.
covey::task<bool> ask_health(covey::peer_id daemon, std::string* fault, std::vector<std::string>* limits) {
    try {
        *fault = co_await covey::remote(covey::on(daemon, {.deadline = service_deadline}), tell_host_fault);
        *limits = co_await covey::remote(covey::on(daemon, {.deadline = service_deadline}), tell_host_limits);
    } catch (const std::exception&) {
        co_return false;  // it is busy, or the caller has the role `call`
    }
    co_return true;
}

}  // namespace

nlohmann::json service_reader::faults(covey::peer& self, const std::vector<covey::member>& daemons) {
    std::map<covey::peer_id, daemon_health> known = std::exchange(m_health, {});
    const auto now = std::chrono::steady_clock::now();
    std::multimap<std::chrono::steady_clock::time_point, covey::peer_id> due;
    for (const covey::member& m : daemons) {
        const daemon_health& health = m_health[m.id()] = std::move(known[m.id()]);
        if (health.next_look <= now) due.emplace(health.next_look, m.id());
    }
    std::vector<covey::task<bool>> questions;
    for (const auto& [since, id] : due) {
        if (questions.size() == max_daemons_asked) break;
        daemon_health& health = m_health[id];
        health.next_look = now + std::chrono::seconds(10);
        questions.push_back(ask_health(id, &health.fault, &health.limits));
    }
    run_all(self, std::move(questions));
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [id, health] : m_health) {
        if (!health.fault.empty() || !health.limits.empty())
            all.push_back({{"id", to_string(id)}, {"fault", health.fault}, {"limits", health.limits}});
    }
    return all;
}

nlohmann::json service_reader::read(observer& client, const std::vector<covey::member>& daemons) {
    nlohmann::json all{{"apps", nlohmann::json::array()}, {"apps_refusal", ""}, {"faults", faults(client.self(), daemons)}};
    try {
        add_apps(all, client, daemons);
    } catch (const std::exception& e) {
        all["apps_refusal"] = words_of(e);
    }
    return all;
}

}  // namespace peerd
