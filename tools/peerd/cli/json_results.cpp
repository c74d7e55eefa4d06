#include <peerd/cli/json_results.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/jobs/job_arrays.hpp>

#include <array>
#include <cstdio>

namespace peerd {

namespace {

nlohmann::json describe_entry(const std::string& path, const volumes::file_entry& entry) {
    constexpr std::array kinds{"file", "folder", "link"};
    const bool is_file = entry.kind == volumes::entry_kind::file;
    nlohmann::json row{{"path", path},
                       {"executable", is_file && (entry.mode & 0100) != 0},
                       {"type", kinds.at(static_cast<std::size_t>(entry.kind))},
                       {"bytes", nullptr},
                       {"modified", nullptr}};
    if (const std::optional<std::uint64_t> size = entry.size()) row["bytes"] = *size;
    if (entry.modified) row["modified"] = utc_time_of(entry.modified->seconds);
    if (entry.kind == volumes::entry_kind::link) row["target"] = entry.target;
    return row;
}

/// For a failure that has none of its own.
const char* usual_remedy(failure_code code) {
    switch (code) {
        case failure_code::bad_argument: return "correct the request";
        case failure_code::not_found: return "check the name, or create it first";
        case failure_code::conflict: return "look at its present state before you try again";
        case failure_code::auth_failed: return "check the login or key, or ask an administrator";
        case failure_code::too_old: return "stop all daemons, install the same peerd on every host, and start them again";
        case failure_code::unreachable: return "check that a daemon runs at the address, and try again";
        case failure_code::timed_out:
        case failure_code::overloaded: return "try again later";
        case failure_code::insecure_bind: return "add a key or token, or listen on loopback";
        case failure_code::start_failed: return "correct the program or its options";
        default: return "resolve the cause, and try again";
    }
}

}  // namespace

nlohmann::json result_json(const failure_report& failure) {
    return {{"code", code_name(failure.code)},
            {"cause", failure.cause},
            {"remedy", failure.remedy.empty() ? usual_remedy(failure.code) : failure.remedy},
            {"message", failure.message}};
}

nlohmann::json result_json(const data_loss& loss) {
    nlohmann::json all{{"kind", loss.kind}, {"cause", loss.cause}};
    if (loss.id != 0) all.update({{"id", to_hex(loss.id)}, {"age_s", static_cast<double>(loss.age_ms) / 1e3}});
    return all;
}

nlohmann::json result_json(const submission& made) {
    return {{"job", made.job.spec.id}, {"new", made.is_new}, {"state", phase_name(made.job.phase)}};
}

nlohmann::json result_json(const job_record& job) {
    const nlohmann::json exit_code = job.has_ended() ? nlohmann::json(job.exit_code) : nlohmann::json();
    nlohmann::json state{{"job", job.spec.id}, {"state", phase_name(job.phase)}, {"exit_code", exit_code}, {"reason", job.reason}};
    if (is_array(job.spec)) state["tasks"] = tasks_json(job.spec);
    if (is_array(job.spec)) state["failed_tasks"] = job.spec.settings.array.failed_tasks.value_or("");
    return state;
}

nlohmann::json definition_json(const client::app_view& view) {
    const auto& [name, app, survey] = view;
    nlohmann::json gateways = nlohmann::json::array();
    for (const gateway_address& each : app.gateways) {
        const bool serves = !survey.failures.contains(each.daemon) && survey.details.status.state != "failed";
        gateways.push_back({{"machine", each.machine}, {"url", url_of(app, each)}, {"serves", serves}});
    }
    const app_version& current = app.versions.at(0);
    nlohmann::json all{{"machine", shown_gateway(app, survey).machine}, {"url", url_of(app, shown_gateway(app, survey))}};
    all.update({{"name", name},
                {"warnings", survey.warnings},
                {"gateways", gateways},
                {"build", current.build.number},
                {"previous_build", app.versions.size() > 1 ? nlohmann::json(app.versions[1].build.number) : nlohmann::json()},
                {"program", current.build.argv.at(0)},
                {"hosts", declared_rules(current).hosts},
                {"models", declared_rules(current).models},
                {"min", current.options.min},
                {"max", current.options.max}});
    return all;
}

nlohmann::json result_json(const client::app_view& view) {
    const app_details& details = view.survey.details;
    nlohmann::json replicas = nlohmann::json::array();
    for (const replica_status& each : details.replicas) {
        replicas.push_back({{"id", each.id},
                            {"machine", each.machine},
                            {"build", each.build},
                            {"state", state_name(each.state)},
                            {"pid", each.pid},
                            {"reason", each.reason}});
    }
    nlohmann::json all = definition_json(view);
    all.update({{"state", details.status.state},
                {"pid", details.status.pid},
                {"starts", details.status.starts},
                {"failure", details.status.failure},
                {"load", details.load},
                {"replicas", replicas}});
    return all;
}

nlohmann::json result_json(const client::deployment& done) {
    nlohmann::json all = definition_json(done.now);
    if (!done.losses.empty()) all["losses"] = result_json(done.losses);
    return all;
}

nlohmann::json result_json(const client::volume_summary& volume) {
    nlohmann::json row{{"volume", volume.name}, {"files", nullptr}, {"version", nullptr}, {"storage", volume.storage}};
    if (volume.version != 0) row.update({{"files", volume.files}, {"version", volume.version}});
    return row;
}

nlohmann::json result_json(const client::file_count& done) {
    return {{"volume", done.volume}, {"version", done.version}, {"files", done.files}};
}

nlohmann::json result_json(const volumes::file_set& files) {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [path, entry] : files) all.push_back(describe_entry(path, entry));
    return all;
}

std::string json_line(const nlohmann::json& value) { return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"; }

void print_failure(const failure_report& failure, bool json) {
    if (json) std::fputs(json_line({{"event", "error"}, {"error", result_json(failure)}}).c_str(), stderr);
    std::fprintf(stderr, "peerd: %s\n", failure.message.c_str());
}

void print_losses(const std::string& subject, const data_losses& losses) {
    for (const data_loss& each : losses) warn_user(subject, ": ", each.cause);
}

}  // namespace peerd
