#include <peerd/access/spare_logins.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/launch/job_report.hpp>

#include <nlohmann/json.hpp>

namespace peerd {

namespace {

constexpr const char* spare_logins_prefix = "spare-login/";
constexpr std::chrono::hours spare_login_renewal{7 * 24}, spare_login_lifetime{37 * 24};

struct spare_login {
    credentials given;
    std::int64_t issued_ms = 0;

    std::chrono::milliseconds age() const { return std::chrono::milliseconds(wall_clock_ms() - issued_ms); }
};

std::string seal_name_of(const std::string& person) { return with_owner(person, "COVEY_JOB_LOGIN"); }

std::string seal_spare_login(const secret_store& secrets, const spare_login& spare) {
    const nlohmann::json all{{"authority", spare.given.authority},
                             {"certificate", spare.given.certificate},
                             {"private_key", spare.given.private_key},
                             {"issued_ms", spare.issued_ms}};
    return seal_secret(secrets.keys().front(), seal_name_of(spare.given.name), all.dump());
}

/// Returns nothing if there is none, or this daemon cannot decrypt it.
std::optional<spare_login> open_spare_login(const secret_store& secrets, const std::string& name, const record& stored) try {
    const nlohmann::json all = nlohmann::json::parse(open_secret(secrets.keys(), seal_name_of(name), stored.value));
    const auto text = [&all](const char* key) { return all.at(key).get<std::string>(); };
    return spare_login{{name, text("authority"), text("certificate"), text("private_key")}, all.at("issued_ms").get<std::int64_t>()};
} catch (const std::exception&) {
    return std::nullopt;
}

/// Returns the writes that give the account a valid one, or take it from one that was removed.
std::vector<record_write> plan_spare_login(const issuer& by, const secret_store& secrets, const std::string& name, const record& of_account,
                                           const record& stored) try {
    account holder = decode_account(of_account.value);
    if (holder.is_removed() || holder.role != "user") {
        if (stored.version == 0) return {};
        return {{spare_logins_prefix + name, stored.version, std::nullopt}};
    }
    const std::optional<spare_login> known = open_spare_login(secrets, name, stored);
    if (known && std::chrono::abs(known->age()) < spare_login_renewal &&
        (holder.removed_ms == 0 || std::ranges::count(holder.certificates, certificate_hash(known->given.certificate)) != 0))
        return {};
    const spare_login made{by.issue(invited::user, name, spare_login_lifetime), wall_clock_ms()};
    std::vector<record_write> writes{{spare_logins_prefix + name, stored.version, seal_spare_login(secrets, made)}};
    if (holder.removed_ms == 0) return writes;
    add_job_certificate(holder, certificate_hash(made.given.certificate));
    writes.push_back({accounts_prefix + name, of_account.version, encode_account(holder)});
    return writes;
} catch (const std::runtime_error&) {
    return {};  // its jobs are told that they need the authority
}

}  // namespace

/// The entry behind that of a job tells it from a person's, and matches none.
void add_job_certificate(account& holder, const std::string& hash) {
    constexpr std::ptrdiff_t max_job_certificates = 40;
    constexpr const char* mark = "of a job";
    std::vector<std::string>& all = holder.certificates;
    const auto oldest = std::ranges::find(all, mark);
    if (std::ranges::count(all, mark) >= max_job_certificates) all.erase(oldest - (oldest != all.begin() ? 1 : 0), oldest + 1);
    all.insert(all.end(), {hash, mark});
}

covey::task<void> renew_spare_logins(record_store& records) {
    const issuer* const by = find_service<issuer>();
    const auto& secrets = state_service<secret_store>();
    if (by == nullptr || secrets.key_file().empty()) co_return;
    record_request reads;
    reads.prefixes = {accounts_prefix, spare_logins_prefix};
    const record_result known = co_await records.execute(reads);
    for (const auto& [key, of_account] : known.records) {
        if (!key.starts_with(accounts_prefix)) continue;
        const std::string name = key.substr(std::string_view(accounts_prefix).size());
        const auto stored = known.records.find(spare_logins_prefix + name);
        record_request request;
        request.writes = plan_spare_login(*by, secrets, name, of_account, stored != known.records.end() ? stored->second : record());
        if (!request.writes.empty()) co_await records.execute(request);
    }
}

covey::task<credentials> read_spare_login(record_store& records, std::string name, bool is_user) {
    if (!is_user)
        throw_failure(failure_code::unreachable,
                      "an administrator's job needs the daemon with the authority's key to run peerd, and it is down");
    const record stored = co_await records.get(spare_logins_prefix + name);
    std::optional<spare_login> spare = open_spare_login(state_service<secret_store>(), name, stored);
    if (!spare || spare->age() >= spare_login_lifetime)
        throw_failure(failure_code::unreachable,
                      "no daemon with the authority's key is up, and none has left a valid certificate for " + name,
                      "see `peerd up --authority-key` and --secrets-key");
    co_return std::move(spare->given);
}

}  // namespace peerd
