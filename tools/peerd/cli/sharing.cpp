// `peerd accounts`, `remove`, `quota`, `confirm` and `audit`, and `share` and `unshare` of volumes and secrets.
#include <peerd/access/accounts.hpp>
#include <peerd/access/rights.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/storage/volume_catalog.hpp>

#include <algorithm>
#include <set>

namespace peerd {

namespace {

struct sharing_options {
    mesh_options mesh;
    std::string name;
    std::vector<std::string> users, names;
    quota limits;
    unsigned count = 100;
    bool is_forced = false, allows_writes = false, takes_all = false;
};

/// One command's connection to a daemon with the records.
struct records_client {
    explicit records_client(const mesh_options& mesh) : looking(mesh, "peerd-sharing"), daemon(find_state_daemon(looking)) {}

    template <class... Args>
    auto ask(Args&&... args) {
        return ask_daemon(looking, daemon, std::chrono::minutes(1), std::forward<Args>(args)...);
    }

    /// The person may be invited later.
    void warn_if_unknown(const std::string& name) {
        if (name != all_users && ask(lacks_account, name)) warn_user("nobody has logged in as ", name);
    }

    observer looking;
    covey::peer_id daemon;
};

int run_accounts(const sharing_options& options) {
    result_table all({"NAME", "ROLE", "STATE", "SINCE"});
    for (const auto& [name, each] : records_client(options.mesh).ask(list_accounts)) {
        const char* const role = each.role == "peer"     ? "machine"
                                 : each.role == "deploy" ? "administrator"
                                 : each.role == "user"   ? "user"
                                                         : "-";
        const std::string since = timestamp_text(each.is_removed() ? each.removed_ms : each.added_ms);
        all.rows.push_back({name, role, each.is_removed() ? "removed" : "active", since});
        all.objects.push_back({{"name", name}, {"role", role}, {"removed", each.is_removed()}, {"since", since}});
    }
    all.print(options.mesh.json);
    return worked;
}

int run_remove_account(const sharing_options& options) {
    records_client client(options.mesh);
    const covey::net::certified_name removed{covey::net::link_role::peer, options.name};
    for (const covey::member& each : state_daemons(client.looking)) {
        if (removed.may_be(client.daemon) && each.state() == covey::member_state::alive) client.daemon = each.id();
    }
    const std::vector<std::string> lines = client.ask(remove_account, options.name, options.is_forced);
    std::printf("removed %s\n", options.name.c_str());
    for (const std::string& each : lines) std::puts(printable(each).c_str());
    return worked;
}

int run_quota_set(const sharing_options& options) {
    if (options.limits.is_unlimited()) throw_misuse("give --cpus, --gpus or --memory-mib; `peerd quota remove` lifts a quota");
    records_client client(options.mesh);
    client.ask(set_quota, options.name, options.limits);
    client.warn_if_unknown(options.name);
    return worked;
}

int run_quota_remove(const sharing_options& options) {
    records_client client(options.mesh);
    const bool exists = client.ask(list_quotas).contains(options.name);
    client.ask(set_quota, options.name, quota());
    if (!exists) throw_failure(failure_code::not_found, printable(options.name) + " has no quota", "`peerd quota list` lists them");
    return worked;
}

int run_quota_list(const sharing_options& options) {
    const auto value = [](const std::optional<std::uint32_t>& limit) { return limit ? nlohmann::json(*limit) : nlohmann::json(); };
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [owner, each] : records_client(options.mesh).ask(list_quotas))
        all.push_back({{"owner", owner}, {"cpus", value(each.cpus)}, {"gpus", value(each.gpus)}, {"memory_mib", value(each.memory_mib)}});
    print_listing(all, {"owner", "cpus", "gpus", "memory_mib"}, options.mesh.json);
    return worked;
}

int run_confirm(const sharing_options& options) {
    observer looking(options.mesh, "peerd-confirm");
    const std::vector<std::string> lines =
        ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(5), confirm_restored, options.names, options.takes_all);
    for (const std::string& each : lines)
        std::printf("%s: %s\n", options.names.empty() && !options.takes_all ? "suspended" : "confirmed", printable(each).c_str());
    return worked;
}

int run_audit(const sharing_options& options) {
    observer looking(options.mesh, "peerd-audit");
    find_state_daemon(looking);
    std::set<audit_entry> entries;
    int code = worked;
    for (const covey::member& daemon : state_daemons(looking)) {
        try {
            for (audit_entry& each : ask_daemon(looking, daemon.id(), std::chrono::minutes(1), tell_audit_log, options.count))
                entries.insert(std::move(each));
        } catch (const std::exception& e) {
            tell_user("the entries of ", daemon.name(), " may be missing: ", words_of(e));
            code = failed;
        }
    }
    while (entries.size() > options.count) entries.erase(entries.begin());
    result_table all({"TIME", "WHO", "ACTION", "OBJECT", "DETAIL", "DAEMON"});
    for (const audit_entry& each : entries) {
        all.rows.push_back({timestamp_text(each.time_ms), each.who, each.action, each.object, each.detail, each.daemon});
        for (std::string& cell : all.rows.back()) cell = cell.empty() ? "-" : printable(cell);
        all.objects.push_back({{"time", timestamp_text(each.time_ms)},
                               {"who", each.who},
                               {"action", each.action},
                               {"object", each.object},
                               {"detail", each.detail},
                               {"daemon", each.daemon}});
    }
    all.print(options.mesh.json);
    return code;
}

void print_shares(records_client& client, shared_kind kind, const sharing_options& options) {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, grants] : client.ask(list_shares, kind)) {
        for (const auto& [user, granted] : grants) {
            if (!options.name.empty() && name != options.name) continue;
            const char* const access = kind == shared_kind::secret ? "use" : granted == share_access::write ? "write" : "read";
            all.push_back({{"name", name}, {"user", user}, {"access", access}});
        }
    }
    print_listing(all, {"name", "user", "access"}, options.mesh.json);
}

int run_share(const sharing_options& options, shared_kind kind) {
    records_client client(options.mesh);
    if (!options.users.empty()) {
        const bool exists = kind == shared_kind::volume ? client.ask(find_volume, options.name, false).has_volume
                                                        : std::ranges::count(client.ask(list_secrets), options.name) != 0;
        if (!exists && owner_in(options.name).empty())
            throw_failure(failure_code::not_found,
                          std::string("there is no ") + (kind == shared_kind::volume ? "volume " : "secret ") + printable(options.name));
    }
    for (const std::string& each : options.users) {
        client.ask(set_share, kind, options.name, each, options.allows_writes ? share_access::write : share_access::read);
        client.warn_if_unknown(each);
    }
    print_shares(client, kind, options);
    return worked;
}

int run_unshare(const sharing_options& options, shared_kind kind) {
    records_client client(options.mesh);
    std::vector<std::string> unchanged;
    for (const std::string& each : options.users) {
        if (!client.ask(set_share, kind, options.name, each, share_access::none)) unchanged.push_back(each);
    }
    if (client.ask(list_shares, kind)[options.name].contains(all_users))
        throw_failure(failure_code::conflict, printable(options.name) + " is still shared with everyone",
                      "unshare that, and share it with single users");
    if (!unchanged.empty()) throw std::runtime_error(printable(options.name) + " is not shared with " + printable(unchanged[0]));
    return worked;
}

}  // namespace

void add_accounts(command_line& line) {
    auto [list, listed] = line.add<sharing_options>("accounts", "List the people and machines that have been invited", run_accounts);
    add_mesh_options(list, listed.mesh, "an array");
    auto [remove, removed] = line.add<sharing_options>("remove", "Remove a person or a machine from the cluster", run_remove_account);
    remove.footer("Its certificates are refused from now on. A user's jobs, schedules and apps end; volumes and secrets stay.");
    remove.add_option("NAME", removed.name, "The name in its certificate")->required();
    remove.add_flag("--force", removed.is_forced, "Also a name without an account, as from `peerd certs issue`");
    add_mesh_options(remove, removed.mesh);
}

void add_quotas(command_line& line) {
    CLI::App& group = line.add_group("quota", "Limit what the running jobs and apps of one owner reserve");
    const char* const whose = "The owner, or `everyone` for each user without a quota";
    auto [set, wanted] = line.add<sharing_options>(group, "set", "Set or replace a quota", run_quota_set);
    set.add_option("NAME", wanted.name, whose)->required();
    add_value(set, "--cpus", "N", wanted.limits.cpus, "CPUs; a process that reserves none counts as one");
    add_value(set, "--gpus", "N", wanted.limits.gpus, "GPUs");
    add_value(set, "--memory-mib", "N", wanted.limits.memory_mib, "Memory, which each job must then reserve")->transform(as_mib());
    add_mesh_options(set, wanted.mesh);
    auto [remove, removed] = line.add<sharing_options>(group, "remove", "Lift a quota", run_quota_remove);
    remove.add_option("NAME", removed.name, whose)->required();
    add_mesh_options(remove, removed.mesh);
    auto [list, listed] = line.add<sharing_options>(group, "list", "List the quotas", run_quota_list);
    add_mesh_options(list, listed.mesh, "an array");
}

void add_audit(command_line& line) {
    auto [confirm, chosen] = line.add<sharing_options>(
        "confirm", "List or confirm the secrets, shares and retentions that a restore has suspended", run_confirm);
    CLI::Option* const names = confirm.add_option("NAME", chosen.names, "A secret or a volume");
    confirm.add_flag("--all", chosen.takes_all, "Confirm all")->excludes(names);
    add_mesh_options(confirm, chosen.mesh);

    auto [command, options] = line.add<sharing_options>("audit", "List who has changed what, the latest last", run_audit);
    add_count(command, "--tail", options.count, "Number of entries", 1, 100'000)->capture_default_str();
    add_mesh_options(command, options.mesh, "an array");
}

void add_share_commands(command_line& line, CLI::App& group) {
    const shared_kind kind = group.get_name() == "volume" ? shared_kind::volume : shared_kind::secret;
    auto [share, shared] = line.add<sharing_options>(group, "share", "Let other users use it as OWNER~NAME, or list the shares",
                                                     [kind](const sharing_options& options) { return run_share(options, kind); });
    share.add_option("NAME", shared.name, "The " + group.get_name());
    share.add_option("USER", shared.users, "Names of users, or `everyone`");
    if (kind == shared_kind::volume) share.add_flag("--write", shared.allows_writes, "Let them change its files too");
    add_mesh_options(share, shared.mesh, "an array");
    auto [unshare, taken] = line.add<sharing_options>(group, "unshare", "Take a share back; running jobs keep what they have",
                                                      [kind](const sharing_options& options) { return run_unshare(options, kind); });
    unshare.add_option("NAME", taken.name, "The " + group.get_name())->required();
    unshare.add_option("USER", taken.users, "Names of users, or `everyone`")->required();
    add_mesh_options(unshare, taken.mesh);
}

}  // namespace peerd
