// What a deployment or a rollback makes of an app's definition. No I/O.
#pragma once

#include <peerd/apps/app_host.hpp>

namespace peerd {

/// Returns true if the last two builds differ only in their settings.
bool has_same_program(const std::vector<app_version>& versions);

/// `asked`: the daemon that has the request. Throws std::runtime_error if that is refused.
app_definition next_definition(const std::optional<app_definition>& current, const app_request& request, daemon_id asked);

}  // namespace peerd
