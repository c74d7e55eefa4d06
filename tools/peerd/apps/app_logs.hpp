// An app's latest output, from the job logs of its replicas.
#pragma once

#include <peerd/jobs/job_log.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <map>

namespace peerd {

/// Whole lines, by "REPLICA/DAEMON".
using replica_logs = std::map<std::string, std::vector<log_piece>>;

/// Takes each log of `more` that `logs` lacks, or of which it has an older copy.
void merge_logs(replica_logs& logs, replica_logs more);
/// Returns the lines in the order of their times. Those of scheduled replicas begin with "[SLOT] ", and requests with "[access] ".
std::string format_logs(const replica_logs& logs);

/// A remote function. Returns about the last 64 KiB of each log on this daemon, copies included.
covey::task<replica_logs> tell_replica_logs(covey::context& ctx, std::string name);

}  // namespace peerd
