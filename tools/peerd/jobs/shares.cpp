#include <peerd/jobs/shares.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr std::string_view share_format = "covey-share 1\n";
constexpr std::size_t max_grants = 1000, max_shares_of_owner = 1000;

std::string word_for(shared_kind kind) { return kind == shared_kind::volume ? "volume" : "secret"; }

share_access access_in(const share_grants& grants, const std::string& user) {
    share_access best = share_access::none;
    for (const auto& [name, access] : grants) {
        if (name == user || name == all_users) best = std::max(best, access);
    }
    return best;
}

std::string encode_share(const share_grants& grants) {
    nlohmann::json all = nlohmann::json::object();
    for (const auto& [user, access] : grants) all[user] = access == share_access::write ? "write" : "read";
    return std::string(share_format) + all.dump();
}

}  // namespace

std::string share_key(shared_kind kind, const std::string& name) { return shares_prefix + word_for(kind) + "/" + name; }

share_grants decode_share(std::string_view value) {
    share_grants grants;
    if (!value.starts_with(share_format)) return grants;
    const nlohmann::json all = nlohmann::json::parse(value.substr(share_format.size()), nullptr, false);
    if (!all.is_object()) return grants;
    for (const auto& [user, access] : all.items()) {
        if (access == "read" || access == "write") grants[user] = access == "write" ? share_access::write : share_access::read;
    }
    return grants;
}

covey::task<void> require_access(record_store& records, std::string user, shared_kind kind, std::string name, share_access wanted) {
    if (owner_in(name) == user) co_return;
    const share_access granted = access_in(decode_share((co_await records.get(share_key(kind, name))).value), user);
    if (granted >= wanted) co_return;
    const caller who{user, true};
    const std::string start = "not allowed: the " + word_for(kind) + " " + printable(who.shown(name)) + " is ";
    if (granted == share_access::none) throw_failure(failure_code::auth_failed, start + "not shared with " + user, "ask its owner");
    throw_failure(failure_code::auth_failed, start + "shared with " + user + " only for reading", "mount it with :ro");
}

covey::task<void> require_shares(record_store& records, const job_spec& spec) {
    const std::string user = owner_in(spec.id);
    if (user.empty()) co_return;
    for (const std::string& each : spec.settings.secrets)
        co_await require_access(records, user, shared_kind::secret, each, share_access::read);
    for (const auto& each : spec.settings.volumes) {
        const share_access wanted = spec.settings.read_only_volumes.contains(each.first) ? share_access::read : share_access::write;
        co_await require_access(records, user, shared_kind::volume, each.second, wanted);
    }
}

covey::task<std::vector<std::string>> shared_with(record_store& records, std::string user, shared_kind kind) {
    const std::string prefix = share_key(kind, "");
    const record_map all = co_await records.list(prefix);
    std::vector<std::string> names;
    for (const auto& each : all) {
        if (access_in(decode_share(each.second.value), user) != share_access::none) names.push_back(each.first.substr(prefix.size()));
    }
    co_return names;
}

covey::task<bool> set_share(covey::context& ctx, shared_kind kind, std::string name, std::string user, share_access access) {
    constexpr int max_attempts = 10;
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    name = who.own(name);
    if (user != all_users) check_user_name(user);
    const std::string key = share_key(kind, name), prefix = share_key(kind, with_owner(owner_in(name), ""));
    if (access == share_access::none) co_await remove_record(records, suspended_prefix + key);  // that of a backup
    bool has_written = false;
    for (int attempt = 0; attempt < max_attempts; ++attempt) {
        record_map all = co_await records.list(prefix);
        if (who.is_user && all.size() >= max_shares_of_owner && !all.contains(key))
            throw_failure(failure_code::overloaded, "1000 are shared already", "unshare some");
        const record& stored = all[key];
        share_grants grants = decode_share(stored.value);
        if (std::exchange(grants[user], access) == access) {
            if (has_written)
                audit(who, word_for(kind) + (access == share_access::none ? " unshare" : " share"), name,
                      user + (access == share_access::write ? ", for writing" : ""));
            co_return has_written;
        }
        if (access == share_access::none) grants.erase(user);
        if (grants.size() > max_grants)
            throw_failure(failure_code::overloaded, "it is shared with 1000 users already", "share it with everyone instead");
        std::optional<std::string> value;
        if (!grants.empty()) value = encode_share(grants);
        co_await records.put(key, stored.version, value);
        has_written = true;
    }
    throw_failure(failure_code::timed_out, "the record store did not confirm the change", "try again");
}

covey::task<std::map<std::string, share_grants>> list_shares(covey::context& ctx, shared_kind kind) {
    const caller who = require_submitter(ctx);
    const std::string prefix = share_key(kind, "");
    const record_map all = co_await state_service<record_store>().list(prefix);
    std::map<std::string, share_grants> shown;
    for (const auto& each : all) {
        const std::string name = each.first.substr(prefix.size());
        share_grants grants = decode_share(each.second.value);
        std::erase_if(grants, [&](const auto& grant) { return !who.owns(name) && grant.first != who.name && grant.first != all_users; });
        if (!grants.empty()) shown[who.shown(name)] = std::move(grants);
    }
    co_return shown;
}

}  // namespace peerd

template struct covey::expose<peerd::set_share>;
template struct covey::expose<peerd::list_shares>;
