// Moves files between a local disk and a volume, a few at a time.
#pragma once

#include <covey/durable/detail/volume_store.hpp>

#include <map>
#include <string>
#include <vector>

namespace peerd {

using covey::durable::detail::file_set;
using covey::durable::detail::volume_store;

/// Local files by their path in a volume.
using local_files = std::map<std::string, std::string>;

/// Stores the chunks that the volume's known version lacks, and sets the entries in `files`. Throws if a file changes meanwhile.
covey::task<void> upload_files(const volume_store& volume, const local_files& sources, file_set& files);
/// Creates or replaces each file as a whole, with its folders. Its time is in the past, so that any write changes it.
covey::task<void> download_files(const volume_store& volume, const local_files& targets);
covey::task<void> remove_keys(const covey::storage::store& store, const std::vector<std::string>& keys);

/// Throws std::system_error for errno.
[[noreturn]] void throw_for_file(const char* verb, const std::string& path);

}  // namespace peerd
