// Certificates that the jobs of a user use while the daemon with the authority's key is down.
//
// That daemon keeps one for each user in the records, encrypted as a secret is, and replaces it every week. Administrators have none,
// because every machine can read them, and would keep an administrator's rights after its removal.
#pragma once

#include <peerd/access/accounts.hpp>
#include <peerd/access/invitations.hpp>

namespace peerd {

/// Lists the certificate of a job in an account that has had a removal, after which only listed ones count.
void add_job_certificate(account& holder, const std::string& hash);

/// Replaces those that are missing, old or void. It does nothing on a daemon without the authority's key or a key for secrets.
covey::task<void> renew_spare_logins(record_store& records);

/// Throws std::runtime_error if that person has none.
covey::task<credentials> read_spare_login(record_store& records, std::string name, bool is_user);

}  // namespace peerd
