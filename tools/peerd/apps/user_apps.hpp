// What applies to the apps of users alone.
#pragma once

#include <peerd/apps/app_host.hpp>
#include <peerd/common/callers.hpp>

namespace peerd {

/// Gives a user's request stored names, and leaves only its options. Throws std::runtime_error for another owner's app.
void adopt_request(const caller& who, app_request& request);
/// The reverse, for a version's secrets and volumes.
void show_version(const caller& who, app_version& version);
/// Throws std::runtime_error if the app is a user's, and would get what that user may not have.
covey::task<void> check_app_of_user(record_store& records, std::string name, const app_definition& app);

}  // namespace peerd
