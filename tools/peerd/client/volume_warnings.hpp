// Warnings of commands that are not about volumes, but decide what becomes of their files. None throws.
#pragma once

#include <peerd/client/volume_client.hpp>

namespace peerd::client {

/// Before a daemon stops: names the volumes that only its disk has.
void warn_of_only_copies(observer& looking, const covey::member& daemon);
/// For a deployment with --keep-options: names a change that the app still does not get.
void warn_of_kept_versions(observer& looking, const std::string& app, const job_settings& given, const job_settings& previous);

}  // namespace peerd::client
