// Says on standard error what an app loses in a deployment, a rollback or a change of its limits.
#pragma once

#include <peerd/client/app_directory.hpp>

namespace peerd::client {

/// Names the files that the app's replicas have written outside volumes. Call it before they are replaced or removed.
void warn_of_written_files(app_directory& mesh, covey::peer_id gateway, const std::string& name,
                           const char* fate = "new replicas do not get");
/// Names the settings that differ between the two builds of an app that has been rolled back.
void warn_of_exchanged_options(const app_definition& app);
/// Warns if new replicas get other paths than they expect, because a gateway follows the previous build until the roll ends.
void warn_of_changed_prefix(const app_version& previous, const gateway_settings& next);
/// Warns if a deployment has replaced the previous build with a copy of the current one.
void warn_of_repeated_build(const app_definition& app);
/// Warns of a script in an argument that may mean its own variable by {port}, as Python's f"{port}" does.
void warn_of_own_port_variable(const std::vector<std::string>& argv);

}  // namespace peerd::client
