// The requests for secrets.
#pragma once

#include <peerd/client/requests.hpp>

namespace peerd::client {

std::vector<std::string> secret_names(observer& looking);
/// Throws if one of the caller's own is missing. Only a daemon knows those of others.
void require_secrets(observer& looking, const std::vector<std::string>& names);
/// Stores exactly these bytes. Returns true if they replace a value.
bool store_secret(observer& looking, const std::string& name, const std::string& value);
void delete_secret(observer& looking, const std::string& name);
/// Returns the key with which the caller's Python programs sign their calls.
std::string functions_key(observer& looking);

}  // namespace peerd::client
