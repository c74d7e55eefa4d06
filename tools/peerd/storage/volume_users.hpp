// What must be true of a volume's users before a client deletes files in it.
#pragma once

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <string>
#include <vector>

namespace peerd {

/// A remote function like require_unused_volume, for which only queued and running jobs count. Apps and schedules never end.
covey::task<void> require_no_job_on_volume(covey::context& ctx, std::string name, std::vector<std::string> mounted_by);

}  // namespace peerd
