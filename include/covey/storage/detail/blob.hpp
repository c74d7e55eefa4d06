// The stored form of a blob: a header, then the value. The layout is in docs/reference/storage.md.
#pragma once

#include <covey/storage/backend.hpp>

#include <array>
#include <cstddef>
#include <string>

namespace covey::storage::detail {

using blob_header = std::array<std::byte, 40>;

using blob_checksum = std::array<unsigned char, 16>;

blob_checksum checksum_of(bytes_view value);
blob_header make_header(bytes_view value);

/// Returns the value in `stored`. Throws `corrupt` or `unsupported_version`, with `name` in the message.
bytes_view decode_blob(bytes_view stored, const std::string& name);

}  // namespace covey::storage::detail
