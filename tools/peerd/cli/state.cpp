// `peerd state` and `backup`.
#include <peerd/access/rights.hpp>
#include <peerd/apps/app_records.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/jobs/backup.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_service.hpp>

#include <algorithm>
#include <cstdio>
#include <set>

namespace peerd {

namespace {

/// What the daemons should agree on.
struct daemon_census {
    std::set<std::uint64_t> stores;
    std::size_t leaders = 0;
    std::set<daemon_id> answering;
    store_status latest;
    std::multiset<std::string> storages;  // an empty one is a daemon's default

    void print_warnings() const {
        if (stores.size() > 1 || leaders > 1) {
            warn_user(stores.size() > 1 ? "the daemons belong to different stores, and do not share their jobs"
                                        : "there is more than one leader");
            warn_user("if this lasts, as after a wrong --recover, stop the daemons of one side and empty their state directories");
        }
        const auto present = std::ranges::count_if(latest.voters, [this](daemon_id id) { return answering.contains(id); });
        if (!latest.voters.empty() && 2 * present <= std::ssize(latest.voters))
            warn_user("there is no majority, because only ", present, " of ", latest.voters.size(),
                      " voters answer; start the others, or recover the cluster");
        if (storages.size() < 2) return;
        if (storages.count("") == storages.size()) {
            warn_user("each daemon has its own default storage, so durable jobs cannot move or spread; give all the same --storage");
        } else if (storages.count(*storages.begin()) != storages.size()) {
            warn_user("the daemons differ in --storage, so jobs cannot move or spread freely; give all the same");
        }
    }
};

int run_state(const mesh_options& options) {
    observer looking(options, "peerd-state");
    result_table all({"DAEMON", "NAME", "ROLE", "STORE", "TERM", "VOTERS", "STORAGE", "FAULT"});
    daemon_census census;
    for (const covey::member& m : state_daemons(looking)) {
        std::string role = "unreachable";
        store_status status;
        std::optional<std::string> storage;
        std::string fault;
        std::vector<std::string> limits;
        try {
            status = ask_daemon(looking, m.id(), std::chrono::seconds(3), tell_store);
            census.answering.insert(daemon_id_of(m));
            if (status.term >= census.latest.term) census.latest = status;
            const bool is_voter = std::count(status.voters.begin(), status.voters.end(), daemon_id_of(m)) != 0;
            role = status.is_leader ? "leader" : is_voter ? "voter" : m.label(worker_label) ? "worker" : "spare";
            storage = ask_daemon(looking, m.id(), std::chrono::seconds(3), tell_job_storage);
            census.storages.insert(*storage);
            fault = ask_daemon(looking, m.id(), std::chrono::seconds(3), tell_host_fault);
            if (status.leader) limits = ask_daemon(looking, m.id(), std::chrono::seconds(1), tell_host_limits);
        } catch (const std::exception&) {
            // Its role says so, or the caller may not see the storage.
        }
        if (status.store != 0) census.stores.insert(status.store);
        if (status.is_leader) ++census.leaders;
        std::vector<std::string> voters(status.voters.size());
        std::transform(status.voters.begin(), status.voters.end(), voters.begin(), [](daemon_id id) { return to_hex(id); });
        const std::string id = to_hex(daemon_id_of(m));
        const std::string store = status.store == 0 ? "-" : to_hex(status.store);
        all.rows.push_back({id, m.name(), role, store, std::to_string(status.term), CLI::detail::join(voters, ",")});
        all.rows.back().push_back(!storage ? "-" : storage->empty() ? "default" : printable(*storage));
        std::string shown = fault;
        for (const std::string& each : limits) shown.append(shown.empty() ? "" : "; ").append(each);
        all.rows.back().push_back(shown.empty() ? "-" : printable(shown));
        all.objects.push_back(
            {{"daemon", id}, {"name", m.name()}, {"role", role}, {"store", store}, {"term", status.term}, {"voters", voters}});
        all.objects.back()["storage"] = storage ? nlohmann::json(*storage) : nlohmann::json();
        all.objects.back()["fault"] = fault.empty() ? nlohmann::json() : nlohmann::json(fault);
        all.objects.back()["limits"] = limits;
    }
    all.print(options.json);
    std::fflush(stdout);
    census.print_warnings();
    return worked;
}

int run_backup(const subject_options& options) {
    observer looking(options.mesh, "peerd-backup");
    const backup_summary saved = write_backup(looking, options.subject);
    move_gateways_to_backup(options.subject);
    std::printf("saved %zu records and %zu files; to restore them, run `peerd up --recover --state-dir` on a copy of %s\n", saved.records,
                saved.files, options.subject.c_str());
    std::puts("volumes and journals are not included: copy the daemons' --storage, by default storage/ in each state directory");
    return worked;
}

}  // namespace

void add_state(command_line& line) {
    auto [state, mesh] = line.add<mesh_options>("state", "List the daemons with a state directory, and which keep the records", run_state);
    add_mesh_options(state, mesh, "an array");

    auto [backup, saved] =
        line.add<subject_options>("backup", "Save the jobs, schedules, apps and secrets of a running cluster", run_backup);
    backup.add_option("DIRECTORY", saved.subject, "A new directory")->required();
    add_mesh_options(backup, saved.mesh);
}

}  // namespace peerd
