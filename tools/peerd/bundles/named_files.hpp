// The files of this machine that a command's arguments name.
#pragma once

#include <peerd/bundles/scripts.hpp>

namespace peerd {

/// Returns the arguments, and the values of those like --name=VALUE, that name a file to send: by a relative path, or by an absolute one
/// below the current folder or --working-dir. The job's volumes and outputs do not count, nor does argument number `skipped`. Blocks.
std::vector<std::string> find_named_files(const std::vector<std::string>& argv, std::size_t skipped, const bundle_options& options,
                                          const job_outline& job);
/// A manifest can hold no other names.
bool is_utf8_name(const std::string& name);
/// Returns the file of --working-dir that the word names, or else the word. Blocks.
std::string source_of_argument(const std::string& word, const bundle_options& options);
/// Returns the word as a destination among the job's files, or an empty text if it is absolute or has "..".
std::string path_in_working_directory(const std::string& word);
/// Returns the first `max_named` for a message.
std::string list_of_names(const std::vector<std::string>& names, std::size_t max_named = 8);

}  // namespace peerd
