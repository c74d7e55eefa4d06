#include <peerd/client/app_directory.hpp>

#include <peerd/apps/app_logs.hpp>
#include <peerd/apps/gateway_credentials.hpp>

#include <future>

namespace peerd {

namespace {

constexpr auto survey_deadline = std::chrono::seconds(10);

void add_queued_replicas(app_details& details, const std::string& name, const std::vector<job_record>& jobs) {
    for (const job_record& job : jobs) {
        const auto is_it = [&job](const replica_status& each) { return each.id == job.spec.id; };
        if (job.phase != job_phase::queued || !is_replica_id(job.spec.id) || app_of_replica(job.spec.id) != name) continue;
        if (std::any_of(details.replicas.begin(), details.replicas.end(), is_it)) continue;
        details.replicas.push_back({job.spec.id, {}, 0, replica_state::queued, 0, job.reason});
        if (details.status.state == "idle") details.status.state = "starting";
    }
}

/// Returns the states of the replicas that do not serve yet, and the app's last line of output.
std::string describe_deployment(app_directory& mesh, covey::peer_id gateway, const std::string& name, std::int64_t since_ms) {
    constexpr auto timeout = std::chrono::seconds(2);
    app_details details = mesh.looking.call(covey::on(gateway, {.deadline = timeout}), tell_app_details, name);
    add_queued_replicas(details, name, list_submitted(mesh.looking, false));
    std::string text;
    replica_logs logs;
    for (const replica_status& each : details.replicas) {
        if (each.state > replica_state::starting || !text.empty()) continue;
        text = each.state == replica_state::queued
                   ? "a replica is queued: " + std::string(each.reason.starts_with("is ") ? "it " : "") + each.reason
               : each.pid == 0 ? each.machine + " prepares a replica: it fetches its files and volumes"
                               : "a replica on " + each.machine + " has started, and is not ready yet";
        for (const covey::member& daemon : mesh.daemons) {
            if (daemon.name() == each.machine)
                logs = mesh.looking.call(covey::on(daemon.id(), {.deadline = timeout}), tell_replica_logs, name);
        }
        std::erase_if(logs, [&each](const auto& log) { return !log.first.starts_with(each.id + "/"); });
    }
    if (text.empty()) return details.replicas.empty() ? "copying the build to the daemons" : "waiting for the gateways to serve the build";
    for (auto& [id, pieces] : logs) std::erase_if(pieces, [since_ms](const log_piece& each) { return each.time_ms < since_ms; });
    std::string output = format_logs(logs);
    output.erase(output.find_last_not_of("\r\n") + 1);
    return output.empty() ? text : text + "; its last line: " + output.substr(output.find_last_of("\r\n") + 1, 160);
}

/// A daemon that has just restarted is listed twice.
const covey::member* find_app_daemon(const app_directory& mesh, const std::function<bool(const covey::member&)>& is_wanted) {
    const covey::member* found = nullptr;
    for (const covey::member& each : mesh.daemons) {
        if (is_wanted(each) && (found == nullptr || found->state() != covey::member_state::alive)) found = &each;
    }
    return found;
}

app_details ask_app_gateway(app_directory& mesh, const std::string& name, const gateway_address& gateway) {
    const auto down = [](const std::string& cause) { return app_details{{"down", 0, 0, cause}, 0, {}}; };
    const covey::member* const daemon = find_app_daemon(mesh, [&](const covey::member& m) { return daemon_id_of(m) == gateway.daemon; });
    if (daemon == nullptr && find_app_daemon(mesh, [&](const covey::member& m) { return m.name() == gateway.machine; }) != nullptr)
        return down("the daemon " + gateway.machine + " was replaced by another of that name; deploy with --on, or use peerd app remove");
    if (daemon == nullptr) return down("the app's machine, " + gateway.machine + ", is down; start it, or use peerd app remove");
    if (mesh.silent.contains(daemon->id())) return down("the daemon " + gateway.machine + " does not answer");
    try {
        return ask_daemon(mesh.looking, daemon->id(), survey_deadline, tell_app_details, name);
    } catch (const std::exception& e) {
        mesh.silent.insert(daemon->id());
        return down(words_of(e));
    }
}

void add_daemon_warnings(app_survey& survey, app_directory& mesh, const std::string& name) {
    const app_definition& app = mesh.app(name);
    std::map<std::string, std::string> machines;  // by warning
    for (const covey::member& daemon : mesh.daemons) {
        const auto is_here = [&daemon](const replica_status& each) { return each.machine == daemon.name(); };
        const bool has_replica = std::ranges::any_of(survey.details.replicas, is_here);
        if (mesh.silent.contains(daemon.id()) || daemon.state() != covey::member_state::alive) continue;
        if (!has_replica && app.gateway_on(daemon_id_of(daemon)) == nullptr) continue;
        std::vector<std::string> said;
        try {
            said = ask_daemon(mesh.looking, daemon.id(), survey_deadline, tell_app_warnings, name);
        } catch (const covey::error&) {
            mesh.silent.insert(daemon.id());
        } catch (const std::exception& e) {
            said.push_back("it cannot report on the app: " + words_of(e));
        }
        if (std::ranges::count(said, missing_token_warning) != 0) survey.failures.emplace(daemon_id_of(daemon), missing_token_warning);
        for (const std::string& each : said) machines[each].append(machines[each].empty() ? "" : ", ").append(daemon.name());
    }
    for (const auto& [warning, names] : machines) survey.warnings.push_back(std::string("on ").append(names).append(": ").append(warning));
}

}  // namespace

std::string url_of(const app_definition& app, const gateway_address& gateway) {
    const access_rules rules = declared_rules(app.versions.at(0));
    return (rules.is_tcp ? "tcp://" : rules.needs_tls ? "https://" : "http://") + gateway.listen + rules.prefix;
}

const gateway_address& shown_gateway(const app_definition& app, const app_survey& survey) {
    const auto found = std::ranges::find_if(app.gateways, [&](const auto& each) { return !survey.failures.contains(each.daemon); });
    return found != app.gateways.end() ? *found : app.gateways.at(0);
}

void print_app_warnings(const std::string& name, const app_survey& survey) {
    for (const std::string& each : survey.warnings) warn_user("app ", name, ": ", each);
}

app_survey survey_app(app_directory& mesh, const std::string& name, const std::vector<job_record>& jobs) {
    app_survey survey;
    const std::vector<gateway_address>& gateways = mesh.app(name).gateways;
    bool has_served = false;
    std::map<std::string, std::string> troubles;  // of the gateways that serve, by machine
    for (const gateway_address& each : gateways) {
        app_details details = ask_app_gateway(mesh, name, each);
        const bool serves = details.status.state != "down";
        if (!serves) {
            survey.failures[each.daemon] = details.status.failure;
            survey.warnings.push_back("the gateway " + each.machine + " does not serve: " + details.status.failure);
        }
        if (serves && !details.status.failure.empty()) troubles[each.machine] = details.status.failure;
        const bool is_first_asked = daemon_id_of(mesh.daemons.at(0)) == each.daemon;
        if (serves ? !has_served || is_first_asked : &each == gateways.data()) survey.details = std::move(details);
        has_served = has_served || serves;
    }
    if (!has_served) survey.warnings.erase(survey.warnings.begin());  // the details have it
    for (const auto& [machine, trouble] : troubles) {
        if (trouble != survey.details.status.failure) survey.warnings.push_back(("the gateway " + machine).append(": ").append(trouble));
    }
    add_daemon_warnings(survey, mesh, name);
    add_queued_replicas(survey.details, name, jobs);
    return survey;
}

void show_deployment(app_directory& mesh, covey::peer_id gateway, const std::string& name, const std::function<void()>& work) {
    using namespace std::chrono_literals;
    const std::int64_t since_ms = wall_clock_ms();  // replicas reuse the logs of earlier ones
    std::future<void> result = std::async(std::launch::async, work);
    const std::chrono::milliseconds began = steady_ms();
    std::chrono::milliseconds shown_at = began;
    std::string shown;
    while (result.wait_for(3s) != std::future_status::ready) {
        try {
            const std::string text = describe_deployment(mesh, gateway, name, since_ms);
            if (std::exchange(shown, text) == text && steady_ms() - shown_at < 30s) continue;
            shown_at = steady_ms();
            tell_user("app ", name, ", after ", (shown_at - began) / 1s, " s: ", text);
        } catch (const std::exception&) {
            // The deployment reports its own failures.
        }
    }
    result.get();
}

}  // namespace peerd
