// A directory storage that volumes cannot fill.
#pragma once

#include <covey/storage/backend.hpp>

#include <exception>

namespace peerd {

/// The contents of volumes leave the disk's reserve free. If something else fills that, the small writes of `volume prune` and `remove` get
/// space from the file "spare" at the top.
std::shared_ptr<covey::storage::backend> open_counted_directory(const std::string& path);

/// Returns true if a storage has refused a write for lack of space. Another daemon's reports only a text.
bool is_storage_full(const std::exception& failure);

}  // namespace peerd
