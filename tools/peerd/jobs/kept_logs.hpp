// A worker's disk goes with it, so before it leaves it copies the logs of its jobs to a daemon that stays.
//
// That daemon keeps them unchanged in `kept-logs/ID/DAEMON/N`, so a reader continues there from where it was on the worker.
#pragma once

#include <peerd/jobs/job_log.hpp>
#include <peerd/records/records.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

namespace peerd {

class job_service;

/// Call it after the worker's jobs have ended. It gives up after ten seconds, and reports failures on standard error.
covey::task<void> hand_over_logs(job_service& service);

/// A remote function that needs the deploy role. Returns a page for some of the workers that have more; none at the end.
covey::task<std::map<daemon_id, log_page>> tell_kept_logs(covey::context& ctx, std::string id, std::map<daemon_id, log_cursor> from);

}  // namespace peerd
