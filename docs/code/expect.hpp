// Checks the results that the manual states, in every build type.
#pragma once

#include <cstdio>
#include <cstdlib>

inline void expect(bool holds, const char* what) {
    if (holds) return;
    std::fprintf(stderr, "the manual is wrong about: %s\n", what);
    std::abort();
}
