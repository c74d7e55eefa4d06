// Checks of invariants that stay on in release builds.
#pragma once

#include <cstdio>
#include <cstdlib>

/// Prints the condition and aborts if it is false, also with NDEBUG. Only for bugs: bad input must get an error.
#define COVEY_ASSERT(...) \
    ((__VA_ARGS__) ? void() : (std::fprintf(stderr, "covey: bug at %s:%d: expected %s\n", __FILE__, __LINE__, #__VA_ARGS__), std::abort()))
