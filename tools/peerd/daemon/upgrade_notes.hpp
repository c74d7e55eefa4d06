// Says what the stored apps, schedules and jobs of a state directory will do differently.
#pragma once

#include <string>
#include <vector>

namespace peerd {

/// Reads a copy of the records, so it changes nothing. No daemon may be using the directory. Throws std::runtime_error.
std::vector<std::string> read_upgrade_notes(const std::string& directory);

/// Prints them on standard error, at the first start with that directory.
void print_upgrade_notes(const std::string& directory);

}  // namespace peerd
