// Warnings of commands that are not about volumes, but decide what becomes of their files. None throws.
#pragma once

#include <peerd/client/volume_client.hpp>

namespace peerd::client {

/// Before a daemon stops: names the volumes that only its disk has.
void warn_of_only_copies(observer& looking, const covey::member& daemon);
/// After a rollback: says if the build does not get the inputs that it was deployed with.
void warn_of_lost_inputs(observer& looking, const std::string& app, const job_settings& settings);
/// Before a deployment: says if it names a version again, and so undoes what the app has written.
void warn_of_repeated_version(const std::string& app, const job_settings& given, const job_settings& previous);
/// Before a deployment: names another app that may write the same files of a volume.
void warn_of_other_apps(observer& looking, const std::string& app, const job_settings& given);

}  // namespace peerd::client
