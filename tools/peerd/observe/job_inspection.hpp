// The remote functions of job_relay. They throw std::runtime_error.
#pragma once

#include <peerd/launch/job_report.hpp>
#include <peerd/observe/mesh_reader.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <string>

namespace peerd {

/// Open to every role, but logs are included only for callers that may deploy.
covey::task<daemon_report> describe_host(covey::context& ctx);
/// Both make the daemon join the job's mesh as an observer, until nobody has asked for some seconds.
covey::task<mesh_sample> inspect_job(covey::context& ctx, std::string job);
covey::task<covey::span_list> spans_of_job(covey::context& ctx, std::string job, covey::peer_id member);
/// Takes a launcher's report, and returns when an observer has read it. False: the daemon is shutting down. Needs the deploy role.
covey::task<bool> offer_report(covey::context& ctx, job_report report);

}  // namespace peerd
