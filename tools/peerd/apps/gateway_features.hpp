// What an app needs of its daemons beyond the version of its record. Earlier daemons keep such settings, and ignore them.
#pragma once

#include <peerd/apps/stored_formats.hpp>
#include <peerd/jobs/job_settings.hpp>

namespace peerd {

/// Returns those of this peerd. Daemons exchange these names: never change one.
std::vector<std::string> gateway_features();
/// Returns the version's options that a daemon with these features would ignore, or an empty text.
std::string ignored_gateway_options(const app_version& version, const std::vector<std::string>& features);
/// Returns what a daemon with these features fails to do for the app.
std::vector<std::string> missing_feature_warnings(const app_definition& app, bool has_replica, const std::vector<std::string>& features);

/// Returns true if the app's only machine serves it to anyone at all addresses, so that a replica's own port adds nothing.
bool is_open_to_all(const app_definition& app);

}  // namespace peerd
