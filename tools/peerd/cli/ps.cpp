// `peerd ps`.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/job_filter.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/launch/job_report.hpp>

#include <algorithm>
#include <cstdio>
#include <map>
#include <numeric>
#include <set>

namespace peerd {

namespace {

using namespace std::chrono_literals;

struct ps_options {
    mesh_options mesh;
    job_filter filter;
    bool shows_all = false;  ///< also those that have ended
};

/// A job, as all machines know it together.
struct known_job {
    job_part first;
    std::vector<std::pair<std::string, std::vector<std::uint32_t>>> machines;
    std::optional<job_record> submitted;
    std::vector<volume_state> volumes;  ///< of its running shares

    bool is_running() const {
        if (submitted) return submitted->phase == job_phase::running;
        return std::any_of(machines.begin(), machines.end(), [](const auto& m) { return !m.second.empty(); });
    }
};

/// Only the record of a submitted job says when it has ended.
std::string duration_of_job(const known_job& job) {
    if (!job.submitted && !job.is_running()) return "-";
    const std::int64_t now = std::chrono::duration_cast<std::chrono::seconds>(std::chrono::system_clock::now().time_since_epoch()).count();
    const std::int64_t until = job.submitted && job.submitted->has_ended() ? job.submitted->ended_ms / 1000 : now;
    const std::int64_t s = std::max<std::int64_t>(until - job.first.since, 0);
    if (s < 60) return std::to_string(s) + " s";
    if (s < 3600) return std::to_string(s / 60) + " min";
    if (s < 86400) return std::to_string(s / 3600) + " h " + std::to_string(s / 60 % 60) + " min";
    return std::to_string(s / 86400) + " d " + std::to_string(s / 3600 % 24) + " h";
}

std::string text_of(const known_job& job) {
    std::string text;
    for (const auto& [name, peers] : job.machines) {
        text += (text.empty() ? "" : ", ") + name;
        if (job.submitted && is_array(job.submitted->spec)) continue;
        text += ":";
        for (const std::uint32_t number : peers) text += " " + std::to_string(number);
        if (peers.empty()) text += " ended";
    }
    return text;
}

/// Workers come and go, so the last shares of a job that grows say little about it.
void show_whole_growth(known_job& job, const job_record& ended) {
    job.first.peers = peak_peers_of(ended.spec);
    for (const auto& used : daemons_used_by(ended)) {
        const auto is_it = [&used](const auto& machine) { return machine.first == used.second; };
        if (std::none_of(job.machines.begin(), job.machines.end(), is_it))
            job.machines.emplace_back(used.second, std::vector<std::uint32_t>());
    }
}

/// The record of a submitted job replaces what the machines remember of its starts. Returns false if the records cannot be read.
bool add_submitted(observer& looking, std::map<std::string, known_job>& all, bool with_ended) {
    try {
        std::vector<job_record> records = list_submitted(looking, with_ended);
        std::map<std::string, std::set<std::string>> machines_of_arrays;
        for (const job_record& each : records) {
            if (is_batch_id(each.spec.id) && !each.shares.empty())
                machines_of_arrays[array_of_batch(each.spec.id)].insert(each.shares[0].name);
        }
        for (job_record& record : records) {
            if (is_batch_id(record.spec.id)) continue;
            known_job& job = all[record.spec.id] = {};
            job.first = {record.spec.id, record.spec.argv.at(0), record.spec.by, record.submitted_ms / 1000, record.spec.peers, {}};
            if (has_attached_main(record.spec)) ++job.first.peers;
            for (const job_share& share : record.shares) {
                std::vector<std::uint32_t> peers(record.phase == job_phase::running ? share.count : 0);
                std::iota(peers.begin(), peers.end(), share.first + (has_attached_main(record.spec) ? 1 : 0));
                if (!peers.empty() && is_extra_share(record.spec, share)) ++job.first.peers;
                if (record.phase != job_phase::queued) job.machines.emplace_back(share.name, std::move(peers));
            }
            for (const std::string& each : machines_of_arrays[record.spec.id])
                job.machines.emplace_back(each, std::vector<std::uint32_t>(1));
            if (record.has_ended() && may_grow(record.spec)) show_whole_growth(job, record);
            job.submitted = std::move(record);
        }
        return true;
    } catch (const std::exception&) {
        failure_report why = current_failure();
        why.message.insert(0, "cannot list submitted jobs: ");
        print_failure(why, looking.options().json);
        return false;
    }
}

nlohmann::json details_of(const job_record& job) {
    nlohmann::json gpus = nlohmann::json::object();
    for (const job_share& share : job.shares) {
        if (job.phase == job_phase::running && !share.gpus.empty()) gpus[share.name] = share.gpus;
    }
    const job_usage used = usage_of(job, wall_clock_ms()).value_or(job_usage());
    return {{"state", phase_name(job.phase)},
            {"reason", job.reason},
            {"exit_code", job.has_ended() ? nlohmann::json(job.exit_code) : nlohmann::json()},
            {"parent", job.spec.settings.ancestors.empty() ? nlohmann::json() : nlohmann::json(job.spec.settings.ancestors.back())},
            {"priority", job.spec.priority},
            {"restarts", job.restarts},
            {"requeues", job.requeues},
            {"token", job.shares.empty() ? 0 : job.token},
            {"node_seconds", used.node_seconds},
            {"cost", used.cost},
            {"gpus", std::move(gpus)}};
}

/// Returns the cells NODE-SECONDS and COST.
std::vector<std::string> usage_cells(const known_job& job) {
    const std::optional<job_usage> used = job.submitted ? usage_of(*job.submitted, wall_clock_ms()) : std::nullopt;
    if (!used) return {"-", "-"};
    char seconds[32], cost[32];
    std::snprintf(seconds, sizeof seconds, "%.0f", used->node_seconds);
    std::snprintf(cost, sizeof cost, "%.*f", used->cost < 1 ? 4 : 2, used->cost);
    return {seconds, used->cost <= 0 ? "-" : used->cost < 0.0001 ? "<0.0001" : cost};
}

/// Returns the first thing that is wrong with its volumes, or an empty text.
std::string volume_trouble_of(const known_job& job) {
    for (const volume_state& each : job.volumes) {
        if (std::string text = describe_volume_state(each); !text.empty()) return text;
    }
    return {};
}

nlohmann::json volumes_json(const known_job& job) {
    std::int64_t age_ms = 0, paused_us = 0;
    std::uint64_t pauses = 0;
    for (const volume_state& each : job.volumes) {
        age_ms = std::max(age_ms, each.commit_age_ms);
        paused_us = std::max(paused_us, each.paused_us);
        pauses = std::max(pauses, each.pauses);
    }
    return {{"commit_age_s", static_cast<double>(age_ms) / 1e3},
            {"pauses", pauses},
            {"paused_s", static_cast<double>(paused_us) / 1e6},
            {"trouble", volume_trouble_of(job)}};
}

void add_volume_states(std::map<std::string, known_job>& all, const std::vector<volume_state>& states) {
    for (const volume_state& each : states) {
        auto found = all.find(array_of_batch(each.job));
        // A local replica is listed as its app.
        if (found == all.end() && is_replica_id(each.job)) found = all.find(each.job.substr(0, each.job.rfind(':')));
        if (found != all.end() && !each.has_ended && found->second.is_running()) found->second.volumes.push_back(each);
    }
}

std::string state_text(const known_job& job) {
    if (!job.submitted) return job.is_running() ? "running" : "ended";
    const std::string& reason = job.submitted->reason;
    const std::string tasks = is_array(job.submitted->spec) ? " (" + describe_tasks(job.submitted->spec) + ")" : "";
    if (job.submitted->phase == job_phase::stopped) return printable(reason) + tasks;
    if (job.is_running() && kind_of_reason(*job.submitted) == reason_kind::slow_start) return "starting: " + printable(reason);
    return phase_name(job.submitted->phase) + tasks + (reason.empty() ? "" : ": " + printable(reason));
}

std::string owner_of_known(const known_job& job) { return job.submitted ? owner_of(job.submitted->spec) : job.first.by; }

/// A daemon tells only the owner, or any holder of the cluster's key.
std::vector<std::string> own_arguments(const known_job& job, const mesh_options& viewer) {
    if (!job.submitted || (viewer.certificates.empty() && job.submitted->spec.by != own_name())) return {};
    return {job.submitted->spec.argv.begin() + 1, job.submitted->spec.argv.end()};
}

int run_ps(const ps_options& options) {
    const job_filter& filter = options.filter;
    const bool shows_ended = options.shows_all || !filter.states.empty() || !std::ranges::all_of(filter.ids, is_job_pattern);
    observer looking(options.mesh, "peerd-ps");
    std::map<std::string, known_job> all;
    std::vector<volume_state> states;
    for_each_machine(looking, [&](const covey::member& m) {
        for (const job_part& part : looking.call(covey::on(m.id(), {.deadline = 5s}), tell_jobs)) {
            known_job& job = all[part.job];
            if (job.machines.empty() || part.since < job.first.since) job.first = part;
            job.machines.emplace_back(m.name(), part.here);
        }
        for (volume_state& each : read_volume_states(looking, m)) states.push_back(std::move(each));
    });
    if (!shows_ended) std::erase_if(all, [](const auto& each) { return !each.second.is_running(); });
    int code = add_submitted(looking, all, shows_ended) ? worked : failed;
    add_volume_states(all, states);
    for (const std::string& id : filter.ids) {
        if (is_job_pattern(id) || all.contains(id)) continue;
        const std::string cause = "no job " + printable(id) + " is known";
        print_failure({failure_code::not_found, cause, {}, cause}, options.mesh.json);
        code = failed;
    }
    std::erase_if(all, [&filter](const auto& each) {
        const known_job& job = each.second;
        return !filter.matches(each.first, job.submitted ? phase_name(job.submitted->phase) : state_text(job), owner_of_known(job));
    });
    if (options.mesh.json) {
        nlohmann::json list = nlohmann::json::array();
        for (const auto& [id, job] : all) {
            nlohmann::json machines = nlohmann::json::object();
            for (const auto& [name, peers] : job.machines) machines[name] = peers;
            list.push_back({{"job", id},
                            {"program", job.first.program},
                            {"by", job.first.by},
                            {"owner", owner_of_known(job)},
                            {"since", job.first.since},
                            {"peers", job.first.peers},
                            {"running", job.is_running()},
                            {"machines", std::move(machines)}});
            if (job.submitted) list.back().update(details_of(*job.submitted));
            if (const auto arguments = own_arguments(job, options.mesh); !arguments.empty()) list.back()["arguments"] = arguments;
            if (!job.volumes.empty()) list.back()["volumes"] = volumes_json(job);
            if (job.submitted && is_array(job.submitted->spec)) list.back()["tasks"] = tasks_json(job.submitted->spec);
        }
        print_json(list);
        return code;
    }
    if (all.empty()) {
        if (code == worked) std::puts(filter.is_empty() ? "no jobs are running" : "no job matches");
        return code;
    }
    std::vector<std::vector<std::string>> rows{{"JOB", "PROGRAM", "BY", "FOR", "PEERS", "MACHINES"}};
    const bool has_states = std::any_of(all.begin(), all.end(),
                                        [](const auto& each) { return each.second.submitted || !volume_trouble_of(each.second).empty(); });
    if (has_states) rows[0].insert(rows[0].end(), {"STATE", "NODE-SECONDS", "COST"});
    const bool has_arguments =
        std::ranges::any_of(all, [&](const auto& each) { return !own_arguments(each.second, options.mesh).empty(); });
    if (has_arguments) rows[0].emplace_back("ARGUMENTS");
    for (const auto& [id, job] : all) {
        rows.push_back({id, job.first.program, owner_of_known(job), duration_of_job(job), std::to_string(job.first.peers), text_of(job)});
        if (!has_states) continue;
        const std::string trouble = volume_trouble_of(job);
        rows.back().push_back(state_text(job) + (trouble.empty() ? "" : "; " + printable(trouble)));
        for (std::string& cell : usage_cells(job)) rows.back().push_back(std::move(cell));
        const std::string arguments = CLI::detail::join(own_arguments(job, options.mesh), " ");
        if (has_arguments) rows.back().push_back(arguments.empty() ? "-" : printable(arguments, 100));
    }
    print_columns(rows);
    return code;
}

}  // namespace

void add_ps(command_line& line) {
    auto [ps, listed] = line.add<ps_options>("ps", "List the jobs of a mesh (peerd submit, peerd run --address)", run_ps);
    ps.footer(
        "MACHINES: which peers run on which machine. Peers on the machine where the job was started are children of its `peerd run`,\n"
        "and not listed.");
    add_job_filter(ps, listed.filter, {"queued", "running", "succeeded", "failed", "stopped", "suspended"});
    ps.add_flag("--all", listed.shows_all, "Include recently finished jobs");
    add_mesh_options(ps, listed.mesh, "a JSON array");
}

}  // namespace peerd
