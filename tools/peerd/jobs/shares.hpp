// The volumes and secrets that their owners have shared with other users.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// A record below this prefix is named "volume/NAME" or "secret/NAME".
inline constexpr const char* shares_prefix = "share/";

/// Values are sent in calls.
enum class shared_kind : std::uint8_t { volume, secret };
enum class share_access : std::uint8_t { none, read, write };
/// By user, or all_users.
using share_grants = std::map<std::string, share_access>;

std::string share_key(shared_kind kind, const std::string& name);
/// A record that cannot be read grants nothing.
share_grants decode_share(std::string_view value);

/// Throws std::runtime_error unless the user owns it, or has been granted that.
covey::task<void> require_access(record_store& records, std::string user, shared_kind kind, std::string name, share_access wanted);
/// The same for all volumes and secrets of a user's job or replica.
covey::task<void> require_shares(record_store& records, const job_spec& spec);
/// Returns the stored names of those that others have shared with the user.
covey::task<std::vector<std::string>> shared_with(record_store& records, std::string user, shared_kind kind);

// ---- Remote functions

/// For the owner and administrators. `share_access::none` takes a grant back. Returns false if nothing has changed.
covey::task<bool> set_share(covey::context& ctx, shared_kind kind, std::string name, std::string user, share_access access);
/// Returns the grants of what the caller owns, and the caller's own grants, by name.
covey::task<std::map<std::string, share_grants>> list_shares(covey::context& ctx, shared_kind kind);

}  // namespace peerd
