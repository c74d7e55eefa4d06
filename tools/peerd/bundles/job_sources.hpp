// Chooses the files of this machine that become a job's working directory.
#pragma once

#include <peerd/bundles/bundle.hpp>

#include <filesystem>
#include <map>

namespace peerd {

struct job_source {
    std::string path;
    std::string link{};  ///< not empty: it becomes a link with this target, or an argument stands for this file of the job
};
/// By destination.
using job_sources = std::map<std::string, job_source>;

struct chosen_sources {
    job_sources files;  ///< with folders and links
    job_sources named;  ///< those of `options.named` that are sent apart from the files, by argument
};

/// Returns the source and the destination of a --files. Blocks. Throws std::runtime_error.
std::pair<std::filesystem::path, std::string> parse_files_option(const std::string& option);
/// Says on standard error what is left out, and what the arguments add. Blocks. Throws std::runtime_error.
chosen_sources choose_job_sources(const bundle_options& options);
/// For processes that use the originals: throws std::runtime_error if they would find another file at the destination of a --files, and
/// warns of the other destinations that are not their sources. Blocks.
void check_remote_only_files(const bundle_options& options);

/// Follows the links in a destination, which need not exist. The result is empty for the top, and absolute after an absolute link. Returns
/// nothing for a cycle and for a path above the top.
std::optional<std::string> resolve_destination(const job_sources& sources, std::string path);

}  // namespace peerd
