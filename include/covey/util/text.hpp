// Untrusted text on terminals, and tables.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/utf8.hpp>

#include <string>
#include <vector>

namespace covey::util {

/// `decode_utf8(text, code)` stores the first code point and returns its length in bytes, or 0 if it is not valid UTF-8.
using covey::detail::decode_utf8;
/// `printable_length(text)` returns that length, but 0 also for control characters, line separators and overrides of text direction.
using covey::detail::printable_length;

/// Returns whether the text has an ASCII control character.
bool has_control(std::string_view text) noexcept;
/// Replaces each byte that is not part of a printable character with `?`, and keeps the whole characters that fit in `max_bytes`.
std::string printable(std::string_view text, std::size_t max_bytes = std::string_view::npos);
/// Returns the number of characters of UTF-8 text. A wide character counts as one.
std::size_t width_of(std::string_view text) noexcept;
/// Returns a line for each row, with printable cells in left-aligned columns two spaces apart. A row's last cell is not padded.
std::vector<std::string> align_columns(std::vector<std::vector<std::string>> rows);

}  // namespace covey::util

#ifndef COVEY_COMPILED
#include <covey/util/impl/text.ipp>
#endif
