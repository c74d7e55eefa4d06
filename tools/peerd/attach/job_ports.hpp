// Tells a job's listening sockets from those of others, because all jobs of a machine share its ports.
#pragma once

#include <peerd/hosting/job_host.hpp>

#include <covey/core/endpoint.hpp>

namespace peerd {

/// Returns those of the addresses, which have one port, that lead to a process of the job. If none does, it returns those that lead to no
/// other job, and may set `warning`. Throws std::runtime_error if only another job listens. Blocks.
std::vector<covey::endpoint> addresses_of_job(const job_host& host, const std::string& job, std::vector<covey::endpoint> addresses,
                                              std::string& warning);

}  // namespace peerd
