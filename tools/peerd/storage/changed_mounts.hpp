// Names the stored apps, schedules and jobs whose mounts had another meaning when they were stored.
#pragma once

#include <peerd/records/records.hpp>

namespace peerd {

/// Returns a line for each such mount among the records, with what to type. It skips damaged ones.
std::vector<std::string> describe_changed_mounts(const record_map& records);

}  // namespace peerd
