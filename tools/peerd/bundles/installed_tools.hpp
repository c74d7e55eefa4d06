// A tool such as java or npm works only among the folders around it, so a host that has it runs its own. Every function blocks.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

/// Returns true for a program that is linked with covey. All peers of a job must be one build, so no host's own replaces it.
bool is_peer_program(const std::string& file);
/// Describes the program `file`, for which a command line has `word`. The path is empty if the hosts are to run only the copy.
program_place describe_tool(const std::string& word, const std::string& file, const std::string& working_directory);

struct host_tool {
    std::string path;      ///< empty: this host has none
    bool differs = false;  ///< from the submitter's, and is not simply the system's
};
/// Finds this host's program for an absolute `manifest.place`. `is_confined`: the job sees only the system's folders.
host_tool find_host_tool(const bundle_manifest& manifest, bool is_confined);

/// Returns true for a folder that is in every PATH.
bool is_standard_folder(const std::string& folder);

}  // namespace peerd
