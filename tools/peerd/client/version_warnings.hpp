// Warnings that a program or a person gets other files than the latest ones.
#pragma once

#include <peerd/client/volume_client.hpp>

namespace peerd::client {

/// Returns the name under which the volume has the writes of an app, which a user knows without their own name.
std::string stored_owner_of(const volumes::manifest& latest, const std::string& app);

/// For a deployment with --keep-options: names a change that the app still does not get. Never throws.
void warn_of_kept_versions(observer& looking, const std::string& app, const job_settings& given, const job_settings& previous);
/// For a writable mount of a named version, whose files are `named`: says that its commits go on top of other files.
void warn_of_writes_to_old_version(const named_volume& volume, const volumes::file_set& named, const std::string& folder);
/// Names the running apps that have written the volume, and have not committed for long.
void warn_of_old_commits(observer& looking, const volumes::volume_store& volume);

}  // namespace peerd::client
