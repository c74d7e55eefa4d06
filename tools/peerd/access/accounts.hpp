// The people and machines of a cluster with certificates, and their removal.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/call/service_host.hpp>
#include <covey/task/async_mutex.hpp>

#include <map>

namespace peerd {

/// A record below this prefix is named as the certificate is, in any role.
inline constexpr const char* accounts_prefix = "account/";
/// After a restore, the account with this name stands for all people who have none. They may have been invited and removed since the
/// backup, so they count as removed at the time of the restore.
inline constexpr const char* unknown_people = "*";
/// In the labels of the daemon that has the authority's key.
inline constexpr const char* authority_label = "authority";

/// Sent in calls.
struct account {
    std::string role;                       ///< "peer", "deploy" or "user"; empty for a name that was only removed
    std::vector<std::string> certificates;  ///< the SHA-256 of those that invitations have given since the last removal
    std::int64_t added_ms = 0;              ///< since 1970
    std::int64_t removed_ms = 0;            ///< not 0: only those certificates are accepted

    bool is_removed() const noexcept { return removed_ms != 0 && certificates.empty(); }
};
using account_table = std::map<std::string, account>;

std::string encode_account(const account& each);
/// Throws std::runtime_error for damage and for a newer version.
account decode_account(std::string_view value);

/// Makes the daemon of that state directory apply these accounts from its start, before it can read the records.
void save_known_accounts(const std::string& directory, const record_map& accounts);

/// Keeps this daemon from accepting removed certificates. Thread-safe.
class account_service {
public:
    /// `own`: the name in this daemon's certificate. `founders`: the roles of those who get an account without an invitation.
    account_service(record_store& records, const std::string& directory, std::string own, std::map<std::string, std::string> founders);

    /// Applies what was known when the daemon last ran. Call it before the peer has links.
    void attach(covey::service_host& services);
    /// Reads the records, and applies them. Call it periodically; it does so only every few seconds unless `is_forced`.
    covey::task<void> refresh(bool is_forced);

private:
    void apply(const record_map& records);

    record_store& m_records;
    const std::string m_file, m_own;
    covey::service_host* m_services = nullptr;
    covey::async_mutex m_refreshing;  // guards the rest
    std::map<std::string, std::string> m_founders;
    std::string m_applied;
    std::chrono::milliseconds m_next_read{};
};

/// Has all daemons apply the latest accounts, and returns the names of those that did not answer.
covey::task<std::vector<std::string>> refresh_all_accounts(record_store& records);

// ---- Remote functions. They need the deploy role.

covey::task<account_table> list_accounts(covey::context& ctx);
/// For users too. Returns false in a cluster without any account.
covey::task<bool> lacks_account(covey::context& ctx, std::string name);
/// Refuses all certificates with that name from now on, and ends a user's jobs, schedules and apps. `may_be_unknown`: it need have no
/// account. Returns lines for the administrator.
covey::task<std::vector<std::string>> remove_account(covey::context& ctx, std::string name, bool may_be_unknown);

}  // namespace peerd
