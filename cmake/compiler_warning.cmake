# Warns about a compiler that fails tools/compiler-check. Also part of the installed package.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13 AND NOT COVEY_ACCEPT_COMPILER_BUGS)
  message(WARNING "covey: GCC ${CMAKE_CXX_COMPILER_VERSION} miscompiles common coroutine code and corrupts memory without a diagnostic. "
    "covey rejects what it can detect; docs/reference/compilers.md lists the rest. Use GCC 14 or Clang 19, for example with "
    "-DCMAKE_CXX_COMPILER=clang++-19 in a new build directory, or silence this with -DCOVEY_ACCEPT_COMPILER_BUGS=ON.")
endif()
