// What `peerd up --recover` does to a backup before the daemon opens it.
#pragma once

#include <peerd/common/options.hpp>

namespace peerd {

/// Suspends the backup's jobs, which may have ended since, shuts out the removed people and those whom it does not know, and says what
/// else may be out of date. A surviving voter's records only get the removals. Throws std::runtime_error.
void prepare_restore(const state_options& options, bool has_key, const covey::net::certificate_files& certificates);

}  // namespace peerd
