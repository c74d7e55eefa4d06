// Warns of paths in a command line that do not lead to the job's files. They may be meant, as on a shared disk. Every function blocks.
#pragma once

#include <peerd/bundles/scripts.hpp>

namespace peerd {

/// For arguments and variables that name one of the job's files by its path on this machine.
void warn_of_original_paths(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job,
                            const bundle& sent);
/// For arguments that name, by a relative path, a folder of this machine of which the job gets nothing.
void warn_of_unsent_folders(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job,
                            const bundle& sent);
/// For a program of the current folder whose path names another one in --working-dir.
void warn_of_outer_program(const std::string& word, const bundle_options& options);
/// For those of `words`, which name files of this machine for an array's tasks, that are not sent.
void warn_of_task_files(std::vector<std::string> words, const bundle& sent);

}  // namespace peerd
