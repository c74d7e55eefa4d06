// Writes the files of a bundle into a job's private folder. Every function blocks, and throws std::runtime_error.
#pragma once

#include <peerd/bundles/bundle.hpp>

#include <filesystem>

namespace peerd {

/// Makes a new file of a part of a blob, and returns it open for writing.
covey::util::descriptor copy_blob_range(const std::string& blob, std::uint64_t offset, std::uint64_t bytes, const std::filesystem::path& to,
                                        bool is_executable);
/// Adds the files, folders and links, with their modes and times, to a folder that has no links. Writes nothing through a link. Returns
/// the `stamp_of_file` of each.
std::vector<std::size_t> write_files(program_store& store, const std::vector<bundle_manifest::file>& files, const std::string& root);
/// Returns a hash of a file's name, size and time.
std::size_t stamp_of_file(const std::string& path, const std::string& name);
/// Makes an empty folder for a volume at `path` below `root`. It replaces a link that leads to no files of the job.
void make_mount_point(const std::string& root, const std::string& path);

}  // namespace peerd
