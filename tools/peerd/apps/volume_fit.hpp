// Refuses an app whose replicas need one daemon for their volumes, and fit on none.
#pragma once

#include <peerd/apps/stored_formats.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// Throws failure_code::conflict if the daemons together could run more of its replicas than any one of them.
covey::task<void> check_volume_fit(record_store& records, const std::string& name, const app_definition& app);

}  // namespace peerd
