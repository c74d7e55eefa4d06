// What a backup needs so that its apps serve after a restore.
#pragma once

#include <string>

namespace peerd {

/// The daemons of a restored cluster have new ids. Makes the one that starts from this backup the gateway of every app, at the address
/// of its first one, and drops unfinished rollouts. Throws std::runtime_error.
void move_gateways_to_backup(const std::string& directory);

}  // namespace peerd
