// Says on standard error what may surprise in a deployment or a rollback.
#pragma once

#include <peerd/client/app_directory.hpp>

namespace peerd::client {

/// Warns if new replicas get other paths than they expect, because a gateway follows the previous build until the roll ends.
void warn_of_changed_prefix(const app_version& previous, const gateway_settings& next);
/// Warns if a deployment has replaced the previous build with a copy of the current one.
void warn_of_repeated_build(const app_definition& app);
/// Warns of a script in an argument that may mean its own variable by {port}, as Python's f"{port}" does.
void warn_of_own_port_variable(const std::vector<std::string>& argv);

}  // namespace peerd::client
