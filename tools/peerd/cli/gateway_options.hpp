// The options of `peerd deploy` that concern an app's port.
#pragma once

#include <peerd/cli/command_line.hpp>
#include <peerd/jobs/job_settings.hpp>

namespace peerd {

void add_gateway_options(CLI::App& command, gateway_settings& settings);

}  // namespace peerd
