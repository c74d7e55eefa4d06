#include <peerd/cli/app_directory.hpp>

#include <peerd/apps/app_logs.hpp>
#include <peerd/common/text.hpp>

#include <cstdio>
#include <future>

namespace peerd {

namespace {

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
        text = each.state == replica_state::queued ? "a replica is queued: " + each.reason
               : each.pid == 0 ? each.machine + " fetches the files and volumes of a replica, or waits for the one before it to commit"
                               : "a replica on " + each.machine + " has started, and is not ready yet";
        for (const covey::member& daemon : mesh.daemons) {
            if (daemon.name() == each.machine)
                logs = mesh.looking.call(covey::on(daemon.id(), {.deadline = timeout}), tell_replica_logs, name);
        }
        std::erase_if(logs, [&each](const auto& log) { return !log.first.starts_with(each.id + "/"); });
    }
    if (text.empty()) return details.replicas.empty() ? "copying the build to the daemons" : "replacing replicas";
    for (auto& [id, pieces] : logs) std::erase_if(pieces, [since_ms](const log_piece& each) { return each.time_ms < since_ms; });
    std::string output = format_logs(logs);
    output.erase(output.find_last_not_of("\r\n") + 1);
    return output.empty() ? text : text + "; its last line: " + output.substr(output.find_last_of("\r\n") + 1, 160);
}

}  // namespace

app_details details_of_app(app_directory& mesh, const std::string& name, const std::vector<job_record>& jobs) {
    app_details details;
    try {
        const covey::call_options there = covey::on(mesh.require_gateway(mesh.app(name).gateways), {.deadline = std::chrono::seconds(10)});
        with_fallback([&] { details = mesh.looking.call(there, tell_app_details, name); },
                      [&] { details.status = mesh.looking.call(there, tell_app_status, name); });
    } catch (const std::exception& e) {
        details.status = {"down", 0, 0, words_of(e)};
    }
    add_queued_replicas(details, name, jobs);
    return details;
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
            std::fprintf(stderr, "peerd: app %s, after %d s: %s\n", name.c_str(), static_cast<int>((shown_at - began) / 1s),
                         printable(text).c_str());
        } catch (const std::exception&) {
            // The deployment reports its own failures.
        }
    }
    result.get();
}

}  // namespace peerd
