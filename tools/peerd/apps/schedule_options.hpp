// Which options a schedule or job has, so that its replacement can name those that it drops.
#pragma once

#include <peerd/apps/schedules.hpp>
#include <peerd/bundles/bundle.hpp>

namespace peerd {

/// These return the options that differ from their defaults, without values. @{
std::vector<std::string> options_of_job(const job_spec& spec, const std::optional<bundle_manifest>& manifest);
std::vector<std::string> options_of_schedule(const schedule_rule& rule, const job_spec& spec,
                                             const std::optional<bundle_manifest>& manifest);
/// @}

/// A remote function, with the rights of `add_schedule`. Returns those and the result of read_exclusions; nothing for an unknown name.
covey::task<std::vector<std::string>> tell_schedule_options(covey::context& ctx, std::string name);

}  // namespace peerd
