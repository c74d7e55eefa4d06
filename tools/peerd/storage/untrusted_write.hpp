// Writes into a folder that a user's jobs can change at any moment.
#pragma once

#include <covey/storage/backend.hpp>

namespace peerd {

/// As backend::write for a valid key, but it follows no links, and what it creates belongs to the owner of `folder`. Blocks.
bool write_untrusted(int folder, const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode);

}  // namespace peerd
