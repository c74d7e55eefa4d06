// Compares the stored hash of a command, in any format, with that of the present one.
#pragma once

#include <string>

namespace covey::tune::detail {

/// Format 1 has sixteen digits for the command and its script, and may have more for what was compared until release 0.6.
inline bool is_hash_of_format_1(const std::string& stored) noexcept { return stored.find(':') == std::string::npos; }

/// Returns true unless they are known to differ. Format 1 may have no hash, and that of a function cannot be computed again.
inline bool is_same_version(const std::string& stored, const std::string& present) {
    if (!is_hash_of_format_1(stored)) return stored == present;
    return stored.empty() || present.starts_with("function:") || present == "command:" + stored.substr(0, 16);
}

}  // namespace covey::tune::detail
