// Finds the code and the configuration that a command uses, so that a study notices their changes.
#pragma once

#include <covey/tune/program.hpp>

#include <map>

namespace covey::tune::detail {

/// The size and modification time of files, as a hash, by path.
using file_stamps = std::map<std::string, std::uint64_t>;

/// The source and configuration files that a command names, those that they name in turn, and its input data.
struct used_sources {
    std::string hash;  ///< empty if there are none; it does not depend on where the project is
    file_stamps code, data;
    file_stamps additions;  ///< data that has appeared during a run, such as a cache, and is not in the hash
    bool has_all_data = true;
};

/// `folder` is that of the trials. Without `needs_hash`, no data is read and the hash is empty. Blocks.
used_sources find_used_sources(const program_spec& spec, const program_extensions& more, const std::string& folder, bool needs_hash);
/// Warns of the files that differ from those at the start of the run, and notes the additions in the folder. Blocks.
void report_changed_sources(const used_sources& before, const used_sources& after, const std::string& folder);

}  // namespace covey::tune::detail
