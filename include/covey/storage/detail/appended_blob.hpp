// The stored form of an appendable blob: a sequence of checksummed records. The layout is in docs/reference/storage.md.
#pragma once

#include <covey/storage/backend.hpp>

#include <cstdint>
#include <string>

namespace covey::storage::detail {

/// Returns the record that adds `value` to `offset` stored bytes. Throws errc::bad_argument if the value is too large.
bytes make_record(std::uint64_t offset, bytes_view value);

/// Returns how many bytes of a record must be durable before the rest is written: its header, or all of a short one.
std::size_t first_write_size(bytes_view record) noexcept;

bool is_appended_blob(bytes_view stored) noexcept;

/// Returns the joined values, without a last record whose write was interrupted. With `salvages`, the end may have any damage.
/// Throws `corrupt` or `unsupported_version`, with `name` in the message.
bytes decode_appended_blob(bytes_view stored, const std::string& name, bool salvages);

}  // namespace covey::storage::detail
