#include <peerd/access/accounts.hpp>

#include <peerd/apps/app_host.hpp>
#include <peerd/apps/app_records.hpp>
#include <peerd/apps/schedules.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/user_jobs.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/records/record_json.hpp>

#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/scope.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <fstream>

#include <unistd.h>

namespace peerd {

PEERD_JSON_FIELDS(account, role, certificates, added_ms, removed_ms)

/// A remote function for daemons.
covey::task<void> refresh_accounts(covey::context& ctx) { return for_daemon<account_service>(ctx).refresh(true); }

namespace {

constexpr const char* removal_notice = "this machine was removed from its cluster; to join again, empty its state directory";
using namespace std::chrono_literals;

constexpr std::string_view account_format = "covey-account 1\n";
constexpr const char* known_accounts_file = "/removed.json";

/// A record that cannot be read counts as removed.
account_table decode_accounts(const record_map& records) {
    account_table all;
    for (const auto& [key, stored] : records) {
        account& each = all[key.substr(std::string_view(accounts_prefix).size())];
        try {
            each = decode_account(stored.value);
        } catch (const std::runtime_error&) {
            each.removed_ms = 1;
        }
    }
    return all;
}

/// Returns the accounts that decide whether a certificate is accepted.
account_table deciding_accounts(const record_map& records) {
    account_table all = decode_accounts(records);
    if (!all.contains(unknown_people)) std::erase_if(all, [](const auto& each) { return each.second.removed_ms == 0; });
    return all;
}

std::string text_of_known(const account_table& accounts) {
    nlohmann::json stored = nlohmann::json::object();
    for (const auto& [name, each] : accounts) stored[accounts_prefix + name] = encode_account(each);
    return stored.dump();
}

std::string refusal_of_certificate(const account_table& accounts, const covey::net::certified_name& who, const std::string& fingerprint) {
    const auto found = accounts.find(who.name);
    if (found == accounts.end()) {
        const bool is_person = who.role == covey::net::link_role::user || who.role == covey::net::link_role::deploy;
        if (!is_person || !accounts.contains(unknown_people)) return "";
        return "this cluster was restored from a backup that has no account for " + who.name + "; ask for a new invitation";
    }
    const bool is_accepted = found->second.removed_ms == 0 || std::ranges::count(found->second.certificates, fingerprint) != 0;
    return is_accepted ? "" : "the certificate of " + who.name + " was removed from this cluster; ask for a new invitation";
}

covey::task<void> ask_to_refresh(covey::peer_id daemon, char& has_failed) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = 5s}), refresh_accounts);
    } catch (const std::exception&) {
        has_failed = 1;
    }
}

bool has_certificate_of(const covey::member& daemon, const std::string& name) {
    return covey::net::certified_name{covey::net::link_role::peer, name}.may_be(daemon.id());
}

/// Returns the daemons of that machine that are in the mesh.
std::vector<covey::member> check_machine_removal(const record_store& records, const std::string& name) {
    std::vector<covey::member> own;
    const std::vector<daemon_id> voters = records.status().voters;
    std::set<daemon_id> other_voters;
    for (const covey::member& each : records.daemons()) {
        if (has_certificate_of(each, name)) {
            own.push_back(each);
        } else if (each.state() == covey::member_state::alive && std::ranges::count(voters, daemon_id_of(each)) != 0) {
            other_voters.insert(daemon_id_of(each));
        }
    }
    if (std::ranges::any_of(own, [](const covey::member& each) { return each.label(authority_label).has_value(); }))
        throw_failure(failure_code::conflict, name + " has the authority's key, which invitations need",
                      "move that first: see docs/how-to/shared-cluster.md");
    if (!own.empty() && 2 * other_voters.size() <= voters.size())
        throw_failure(failure_code::conflict, "without " + name + ", no majority of the voters would be left", "add a machine first");
    return own;
}

/// Returns a line for the administrator.
covey::task<std::string> end_work_of(job_service& service, std::string user, std::string by) {
    record_store& records = service.records();
    const std::string own = with_owner(user, "");
    const record_map schedules = co_await records.list(std::string(schedules_prefix) + own);
    for (const auto& each : schedules) co_await erase_schedule(records, each.first.substr(schedules_prefix.size()));
    record_request request;
    request.prefixes = {std::string(apps_prefix) + own, std::string(rollouts_prefix) + own};
    const app_catalog apps = decode_catalog((co_await records.execute(request)).records);
    for (const auto& each : apps) co_await erase_app(records, each.first);
    co_await refresh_daemons(records);
    std::size_t job_count = 0;
    const auto active = co_await records.list(active_jobs_prefix + own);
    for (const auto& each : active) {
        std::string id = each.first.substr(std::string_view(active_jobs_prefix).size());
        if (is_batch_id(id)) continue;
        co_await service.stop(std::move(id), by);
        ++job_count;
    }
    co_return "jobs stopped: " + std::to_string(job_count) + ", schedules removed: " + std::to_string(schedules.size()) +
        ", apps removed: " + std::to_string(apps.size()) + "; volumes and secrets stay, as " + own + "NAME";
}

}  // namespace

std::string encode_account(const account& each) { return std::string(account_format) + nlohmann::json(each).dump(); }

account decode_account(std::string_view value) try {
    return nlohmann::json::parse(value.starts_with(account_format) ? value.substr(account_format.size()) : "").get<account>();
} catch (const std::exception&) {
    throw std::runtime_error("the stored account is damaged, or needs a newer peerd");
}

void save_known_accounts(const std::string& directory, const record_map& accounts) {
    covey::util::replacement(directory + known_accounts_file).write(text_of_known(deciding_accounts(accounts))).commit();
}

account_service::account_service(record_store& records, const std::string& directory, std::string own,
                                 std::map<std::string, std::string> founders)
    : m_records(records), m_file(directory + known_accounts_file), m_own(std::move(own)), m_founders(std::move(founders)) {}

void account_service::attach(covey::service_host& services) {
    m_services = &services;
    std::ifstream file(m_file);
    if (!file) return;
    record_map records;
    try {
        const nlohmann::json known = nlohmann::json::parse(file);
        for (const auto& [key, value] : known.items()) records[key].value = value.get<std::string>();
    } catch (const nlohmann::json::exception&) {
        throw_failure(failure_code::failed, m_file + " is damaged", "remove it");
    }
    if (const auto own = records.find(accounts_prefix + m_own); own != records.end() && decode_account(own->second.value).is_removed())
        throw std::runtime_error(removal_notice);
    apply(records);
}

/// The file is written before a removed daemon stops, so that it does not start again.
void account_service::apply(const record_map& records) {
    const account_table restricted = deciding_accounts(records);
    std::vector<std::string> removed;
    for (const auto& [name, each] : restricted) {
        if (each.is_removed() && name != unknown_people) removed.push_back(name);
    }
    const std::string text = text_of_known(restricted);
    if (text == m_applied || (m_applied.empty() && restricted.empty())) return;
    const bool is_removed = std::ranges::count(removed, m_own) != 0;
    m_records.distrust(std::move(removed));
    m_services->get<covey::detail::certificate_rules>()->set_link_rule(
        [restricted](const covey::net::certified_name& who, const std::string& fingerprint) {
            return refusal_of_certificate(restricted, who, fingerprint);
        });
    covey::util::replacement(m_file, {.single_writer = true}).write(text).commit();
    m_applied = text;
    if (!is_removed) return;
    std::fprintf(stderr, "peerd: %s\n", removal_notice);
    kill(getpid(), SIGTERM);
}

covey::task<void> account_service::refresh(bool is_forced) {
    const auto alone = co_await m_refreshing.lock();
    if (!is_forced && steady_ms() < m_next_read) co_return;
    const std::string prefix = accounts_prefix;
    const record_map records = co_await m_records.list(prefix);
    co_await covey::blocking([&] { apply(records); });
    std::erase_if(m_founders, [&](const auto& each) { return records.contains(prefix + each.first); });
    for (const auto& [name, role] : m_founders) co_await m_records.put(prefix + name, 0, encode_account({role, {}, wall_clock_ms()}));
    if (m_founders.empty()) m_next_read = steady_ms() + 10s;
}

covey::task<std::vector<std::string>> refresh_all_accounts(record_store& records) {
    const std::vector<covey::member> daemons = records.daemons();
    std::string failures(daemons.size(), 0);
    covey::scope calls;
    for (std::size_t i = 0; i < daemons.size(); ++i) {
        if (daemons[i].id() != records.self().id()) calls.spawn(ask_to_refresh(daemons[i].id(), failures[i]));
    }
    co_await calls.join();
    co_await state_service<account_service>().refresh(true);
    std::vector<std::string> names;
    for (std::size_t i = 0; i < daemons.size(); ++i) {
        if (failures[i] != 0) names.push_back(daemons[i].name());
    }
    co_return names;
}

covey::task<account_table> list_accounts(covey::context& ctx) {
    account_table all = decode_accounts(co_await for_deployer<record_store>(ctx).list(accounts_prefix));
    all.erase(unknown_people);
    co_return all;
}

covey::task<bool> lacks_account(covey::context& ctx, std::string name) {
    require_submitter(ctx);
    const record_map records = co_await state_service<record_store>().list(accounts_prefix);
    const auto found = records.find(accounts_prefix + name);
    co_return found == records.end() ? !records.empty() : decode_account(found->second.value).is_removed();
}

covey::task<std::vector<std::string>> remove_account(covey::context& ctx, std::string name, bool may_be_unknown) {
    auto& service = for_deployer<job_service>(ctx);
    record_store& records = service.records();
    const caller who = caller_of(ctx);
    if (who.name.empty())
        throw_failure(failure_code::conflict, "this cluster has only a key, which has no names", "rotate it with `peerd keys`");
    if (name == who.name) throw_failure(failure_code::auth_failed, "another administrator must remove " + name);
    if (!covey::net::parse_certified_name("covey:peer/" + name))
        throw_failure(failure_code::bad_argument, "no certificate can have the name " + printable(name));
    co_await state_service<account_service>().refresh(true);
    const std::string key = accounts_prefix + name;
    const record stored = co_await records.get(key);
    if (stored.version == 0 && !may_be_unknown)
        throw_failure(failure_code::not_found, "there is no account " + name,
                      "see `peerd accounts`, or add --force for a name from `peerd certs issue`");
    account removed = decode_accounts({{key, stored}}).at(name);
    removed.certificates.clear();
    removed.removed_ms = wall_clock_ms();
    const std::vector<covey::member> daemons = check_machine_removal(records, name);
    if (std::ranges::any_of(daemons, [&records](const covey::member& each) { return each.id() == records.self().id(); }))
        throw_failure(failure_code::conflict, "a machine cannot remove itself", "ask another with --address");
    co_await overwrite_records(records, {{key, encode_account(removed)}});
    audit(who, "account remove", name);
    // It can read the record only while the others still accept it.
    char has_failed = 0;
    for (const covey::member& each : daemons) co_await ask_to_refresh(each.id(), has_failed);
    const std::vector<std::string> silent = co_await refresh_all_accounts(records);
    std::vector<std::string> lines;
    for (const std::string& each : silent) {
        const auto is_it = [&each](const covey::member& daemon) { return daemon.name() == each; };
        if (std::ranges::none_of(daemons, is_it))
            lines.push_back("daemon " + each + " does not answer, and learns of it when it next reads the records");
    }
    if (removed.role == "peer" || !daemons.empty()) {
        lines.emplace_back("it has known the cluster's key and its secrets; if it is not trusted, replace those");
        lines.emplace_back("in that case also remove the users and invite them again, because it could read their jobs' certificates");
    } else if (removed.role != "deploy") {
        lines.push_back(co_await end_work_of(service, name, who.name));
    }
    co_return lines;
}

}  // namespace peerd

template struct covey::expose<peerd::refresh_accounts>;
template struct covey::expose<peerd::list_accounts>;
template struct covey::expose<peerd::lacks_account>;
template struct covey::expose<peerd::remove_account>;
