// Finds the program that a command line names, on the machine where that was given.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

struct job_options;
class workspace;

/// Finds a program as exec does. Throws start_failure.
std::string path_of(const std::string& program);
/// Collects the program that a command line names: the image's, or else this machine's. Blocks. Throws start_failure and std::runtime_error.
bundle collect_program(const std::string& name, const bundle_options& options);
/// Adapts `job.argv` to the image and working directory. Returns the image in which the processes on this machine are to run, or null.
/// Throws as collect_program.
std::shared_ptr<const workspace> find_local_image(job_options& job, bundle_options& options, bool has_other_hosts);
/// Runs the job as run_job does, in that image if there is one.
int run_in_image(job_options job, const std::shared_ptr<const workspace>& image);
/// Returns "NAME=value" for the local settings that a job inherits, and for `given`, where "NAME" stands for the local value.
std::vector<std::string> job_environment(const std::vector<std::string>& given);

}  // namespace peerd
