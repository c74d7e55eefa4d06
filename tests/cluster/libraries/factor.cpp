// A shared library of cluster_loaded_code. The tests change its variable in copies.
#include <array>

std::array<char, 32> factor_text{"factor of this build: 2"};  // NOLINT(misc-use-internal-linkage)

int library_factor() { return factor_text[22] - '0'; }  // NOLINT(misc-use-internal-linkage)
