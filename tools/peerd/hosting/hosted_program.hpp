// What a daemon asks of the launch of one process of a job.
#pragma once

#include <peerd/hosting/job_host.hpp>

namespace peerd {

/// Returns the address of this machine in an order, without the port.
std::string own_host_of(const job_order& order);
/// `key_fd`: the file with the job's key. `bound_host`: as in job_host. Throws what the adjustments throw.
program describe_hosted_program(const job_order& order, const launch_options& options, std::uint32_t number, int key_fd,
                                const std::string& bound_host);

}  // namespace peerd
