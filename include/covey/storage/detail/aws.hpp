// The inputs of an s3_session: variables, profiles and the AWS CLI.
#pragma once

#include <covey/storage/s3_session.hpp>

#include <initializer_list>
#include <map>
#include <string_view>

namespace covey::storage::detail::aws {

using properties = std::map<std::string, std::string>;
using wall_clock = std::chrono::system_clock;

/// Returns the first of these properties that is not empty.
std::string first_of(const properties& all, std::initializer_list<const char*> names);

/// Returns the sections of a configuration or credentials file. A nested property has a name such as "s3.addressing_style". Throws
/// storage_error with `path` and the number of an invalid line.
std::map<std::string, properties> parse_sections(std::string_view text, const std::string& path);

/// Returns the selected profile from both files. The properties of its `services` section have the prefix "services.".
properties read_profile(const properties& variables);

s3_settings settings_of(const properties& variables, const properties& profile);

struct expiring_credentials {
    s3_credentials keys{};
    wall_clock::time_point expiry = wall_clock::time_point::max();
};

/// Returns the keys of the environment, or else reads those of the profile.
s3_credentials read_keys(const properties& variables);

/// Runs the credential chain of the AWS CLI. It is a process because AWS's C libraries have no stable ABI and bring their own OpenSSL.
expiring_credentials export_credentials(const properties& variables, s3_credential_source source);

}  // namespace covey::storage::detail::aws
