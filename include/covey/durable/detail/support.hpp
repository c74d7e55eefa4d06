// Small functions that the parts of the library share.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/util/hex.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace covey::durable::detail {

/// Returns 32 bytes.
std::string sha256(bytes_view data);
std::string random_bytes(std::size_t count);

/// Returns 8 big-endian bytes, which sort as the numbers do.
std::string sortable(std::uint64_t number);
/// Reads what sortable() wrote at `offset`. Throws storage::corrupt if the bytes end before.
std::uint64_t sortable_at(std::string_view bytes, std::size_t offset = 0);

/// Returns the prefix followed by 20 decimal digits.
std::string numbered_key(std::string_view prefix, std::uint64_t number);
std::optional<std::uint64_t> number_in_key(std::string_view prefix, std::string_view key);

/// Every stored format begins with four letters and a version. @{
void write_header(byte_writer& out, std::string_view magic);
/// Throws errc::bad_message, or storage::unsupported_version with `name` in the message.
void read_header(byte_reader& in, std::string_view magic, const std::string& name);
/// @}

}  // namespace covey::durable::detail
