// The rules for keys, which are the same for every backend.
#pragma once

#include <string>
#include <string_view>

namespace covey::storage::detail {

/// Names that begin with this are not keys.
inline constexpr std::string_view temporary_prefix = ".covey-tmp-";

/// Returns why `key` is invalid, or null.
const char* key_fault(std::string_view key) noexcept;

/// Throws errc::bad_argument if `key` is invalid. `what` is its role, such as "key".
void check_key(std::string_view key, const char* what);

/// Returns `text` cut to a length that suits a message, with control characters replaced.
std::string printable(std::string_view text);

/// Returns 32 random hexadecimal digits.
std::string random_token();

}  // namespace covey::storage::detail
