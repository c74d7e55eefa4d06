// Tells the user about a choice that is not an error.
#pragma once

#include <cstdio>
#include <string>

namespace covey::libtorch::detail {

/// Prints one line to standard error.
inline void warn(const std::string& text) { static_cast<void>(std::fprintf(stderr, "covey: warning: %s\n", text.c_str())); }

}  // namespace covey::libtorch::detail
