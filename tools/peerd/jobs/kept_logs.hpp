// A daemon's disk may go with it, so when a start of a job ends, it copies the log to another daemon that is no worker.
//
// That daemon keeps them unchanged in `kept-logs/ID/DAEMON/N`, so a reader continues there from where it was on the first.
#pragma once

#include <peerd/jobs/job_log.hpp>
#include <peerd/records/records.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

namespace peerd {

class job_service;

/// Copies a job's segments from `first` on. It gives up after three seconds, and reports failures on standard error.
covey::task<void> copy_job_log(job_service& service, std::string id, std::uint64_t first);
/// Copies all logs. Call it after a worker's jobs have ended. It gives up after ten seconds, and reports failures on standard error.
covey::task<void> hand_over_logs(job_service& service);

/// A remote function that needs the deploy role. Returns a page for some of the daemons that have more; none at the end.
covey::task<std::map<daemon_id, log_page>> tell_kept_logs(covey::context& ctx, std::string id, std::map<daemon_id, log_cursor> from);

}  // namespace peerd
