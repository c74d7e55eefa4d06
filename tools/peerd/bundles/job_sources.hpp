// Chooses the files of this machine that become a job's working directory.
#pragma once

#include <peerd/bundles/bundle.hpp>

#include <map>

namespace peerd {

/// Returns the paths of the files and folders by their destinations. Says on standard error what --working-dir leaves out. Blocks. Throws
/// std::runtime_error.
std::map<std::string, std::string> choose_job_sources(const bundle_options& options);

}  // namespace peerd
