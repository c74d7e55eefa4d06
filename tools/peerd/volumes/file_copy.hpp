// A private copy of a file that may be changing.
#pragma once

#include <covey/durable/detail/volume_transfer.hpp>

namespace peerd {

namespace volumes = covey::durable::detail;

/// Creates it if it is missing. `update_copy` reports a failure.
covey::util::descriptor open_copy(const std::string& path);
/// Makes the copy equal to the open file, of which `status` tells. It writes only the blocks that differ, and leaves holes. Returns
/// true if it had to change anything. It calls `check`, which may be empty, between blocks. Blocks. Throws no_room and storage_error.
bool update_copy(int from, const struct stat& status, const covey::util::descriptor& copy, const std::string& name,
                 const std::function<void()>& check);

/// Returns true if the file has the contents of the entry. Blocks.
bool has_contents_of(const std::string& file, std::uint64_t size, const volumes::file_entry& entry);

}  // namespace peerd
