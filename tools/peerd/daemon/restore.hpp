// What `peerd up --recover` does to a backup before the daemon opens it.
#pragma once

#include <string>

namespace peerd {

/// Suspends the backup's jobs, which may have ended since, shuts out the people whom it does not know, and says what else may be out
/// of date. A surviving voter's state directory is not changed. Throws std::runtime_error.
void prepare_restore(const std::string& directory, bool has_key, bool has_certificates);

}  // namespace peerd
