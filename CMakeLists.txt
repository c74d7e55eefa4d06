# covey: peers that form a mesh and call each other's functions. See README.md; options are named below.
cmake_minimum_required(VERSION 4.4)

# One place holds the version: the header.
file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/include/covey/core/config.hpp covey_version REGEX "#define COVEY_VERSION \"")
string(REGEX REPLACE ".*\"(.*)\".*" "\\1" covey_version "${covey_version}")
project(covey VERSION ${covey_version} LANGUAGES CXX
  DESCRIPTION "A C++20 program becomes a cluster of equal peers")

option(COVEY_BUILD_TESTS "Build the tests" ${PROJECT_IS_TOP_LEVEL})
option(COVEY_BUILD_COMPILE_TESTS "With the tests: each header alone, what must not compile, consumers outside the tree" ON)
option(COVEY_BUILD_BENCH "Build the benchmarks" ${PROJECT_IS_TOP_LEVEL})
option(COVEY_BUILD_EXAMPLES "Build the examples" ${PROJECT_IS_TOP_LEVEL})
option(COVEY_BUILD_TOOLS "Build the launcher, peerd" ${PROJECT_IS_TOP_LEVEL})
option(COVEY_BUILD_PYTHON "Build the Python package, which needs nanobind; pip sets it" OFF)
option(COVEY_INSTALL "Make the install rules" ${PROJECT_IS_TOP_LEVEL})
option(COVEY_WERROR "Warnings are errors, in covey's own targets only" OFF)
option(COVEY_UNITY "Compile the test files of a room together, which is less work" ON)
option(COVEY_OPTIMIZE_TESTS "Optimize all tests and examples of a release build, not only those that compute a lot" OFF)
option(COVEY_FUZZ "With the tests: fuzz targets (Clang only, with its address and undefined sanitizers)" OFF)
set(COVEY_CUDA AUTO CACHE STRING "covey::gpu, which needs the CUDA Toolkit: ON, OFF, or AUTO for where that is found")
set_property(CACHE COVEY_CUDA PROPERTY STRINGS AUTO ON OFF)
set(COVEY_FABRIC AUTO CACHE STRING "covey::fabric, which needs libfabric: ON, OFF, or AUTO for where that is found")
set_property(CACHE COVEY_FABRIC PROPERTY STRINGS AUTO ON OFF)
set(COVEY_HTTP AUTO CACHE STRING "covey::http, which needs Boost, nlohmann::json and zlib: ON, OFF, or AUTO for where those are found")
set_property(CACHE COVEY_HTTP PROPERTY STRINGS AUTO ON OFF)
set(COVEY_DATA AUTO CACHE STRING "covey::data, which needs Apache Arrow: ON, OFF, or AUTO for where that is found")
set_property(CACHE COVEY_DATA PROPERTY STRINGS AUTO ON OFF)
set(COVEY_TUNE AUTO CACHE STRING "covey::tune, which needs SQLite: ON, OFF, or AUTO for where that is found")
set_property(CACHE COVEY_TUNE PROPERTY STRINGS AUTO ON OFF)
set(COVEY_LIBTORCH AUTO CACHE STRING "covey::libtorch and covey::rl_libtorch: ON, OFF, or AUTO for where libtorch is found")
set_property(CACHE COVEY_LIBTORCH PROPERTY STRINGS AUTO ON OFF)
set(COVEY_SANITIZE none CACHE STRING "Sanitizer for covey's own targets: none, address (with undefined) or thread")
set_property(CACHE COVEY_SANITIZE PROPERTY STRINGS none address thread)

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # covey has no modules, and scanning reads each file twice
if(PROJECT_IS_TOP_LEVEL)
  # Inside another project, the runtime has that project's standard. So what is in include/ stays valid C++20, which nvcc needs too.
  if(NOT CMAKE_CXX_STANDARD)
    set(CMAKE_CXX_STANDARD 23)
  endif()
  if(NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
    set(CMAKE_BUILD_TYPE Release CACHE STRING "Debug, Release, RelWithDebInfo or MinSizeRel" FORCE)
  endif()
  set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)
  set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
  include(ccache)
  include(linker)
endif()

include(compiler_version)
include(dependencies)
include(own_target)

# Header-only: everything is inline, nothing to link but OpenSSL and threads.
add_library(covey_header_only INTERFACE)
add_library(covey::header_only ALIAS covey_header_only)
set_target_properties(covey_header_only PROPERTIES EXPORT_NAME header_only)
target_compile_features(covey_header_only INTERFACE cxx_std_20)
target_include_directories(covey_header_only INTERFACE
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
  $<INSTALL_INTERFACE:include>)
if(NOT PROJECT_IS_TOP_LEVEL)
  set_target_properties(covey_header_only PROPERTIES SYSTEM ON)  # a project's warnings are for its own code
endif()
target_link_libraries(covey_header_only INTERFACE covey::asio cereal::cereal OpenSSL::SSL OpenSSL::Crypto Threads::Threads)
# CMake before 3.26 has no such standard for nvcc, and says nothing.
target_compile_options(covey_header_only INTERFACE $<$<COMPILE_LANGUAGE:CUDA>:-std=c++20>)
# GCC makes a resumed coroutine a jump only with this on, and -O1 leaves it off (GCC 94794): awaits are a little faster there
# with it. It changes nothing at -O0 and at -O2.
target_compile_options(covey_header_only INTERFACE $<$<COMPILE_LANG_AND_ID:CXX,GNU>:-foptimize-sibling-calls>)

# The same, with the code that is no template compiled once. COVEY_COMPILED tells the headers.
set(covey_include_dir ${PROJECT_SOURCE_DIR}/include)
include(modules)
include(library)
covey_add_runtime(covey_compiled)
set_target_properties(covey_compiled PROPERTIES EXPORT_NAME compiled OUTPUT_NAME covey)
if(COVEY_INSTALL)
  set_target_properties(covey_compiled PROPERTIES EXCLUDE_FROM_ALL OFF)
endif()
if(PROJECT_IS_TOP_LEVEL OR COVEY_INSTALL)
  add_library(covey::compiled ALIAS covey_compiled)
else()
  include(on_demand)
  covey_compile_on_demand(covey_runtime_objects covey_compiled)
  add_library(covey::compiled ALIAS covey_compiled_whole)
endif()

# The target that programs use. An installed package compiles the runtime in the user's build instead (cmake/covey-config.cmake.in).
add_library(covey INTERFACE)
add_library(covey::covey ALIAS covey)
add_library(covey::lean ALIAS covey)
target_link_libraries(covey INTERFACE $<BUILD_INTERFACE:covey_compiled> covey_header_only)

# Serving needs no further dependency, so its code is part of the runtime.
add_library(covey_serve INTERFACE)
add_library(covey::serve ALIAS covey_serve)
set_target_properties(covey_serve PROPERTIES EXPORT_NAME serve)
target_link_libraries(covey_serve INTERFACE covey)

# peerd's dependencies come first, because http and data use the nlohmann::json that may be downloaded for it.
if(COVEY_BUILD_TOOLS)
  include(peerd_dependencies)
endif()
foreach(component IN LISTS covey_component_modules)
  include(${component})
endforeach()
if(PROJECT_IS_TOP_LEVEL AND COVEY_HAVE_DATA)
  set_target_properties(covey_data PROPERTIES CXX_STANDARD 20)  # no other build checks this, because it needs Arrow
endif()
if(COVEY_BUILD_BENCH OR COVEY_BUILD_EXAMPLES OR COVEY_BUILD_TESTS)
  include(kernels)
endif()

covey_add_archive(covey_lean covey_lean_objects)  # for the first examples
include(precompiled)
covey_share_precompiled(programs)
covey_share_precompiled(test_programs "$<$<CONFIG:Release>:-O0;-g0>")  # also for most examples
if(COVEY_BUILD_TOOLS)
  add_subdirectory(tools)
elseif(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(tools/peerd/launch EXCLUDE_FROM_ALL)  # peerd-run
elseif(NOT TARGET peerd)
  include(peerd_on_demand)
endif()
if(COVEY_BUILD_PYTHON)
  add_subdirectory(tools/python)
endif()
if(COVEY_BUILD_EXAMPLES)
  add_subdirectory(examples)
endif()
if(COVEY_BUILD_BENCH OR COVEY_BUILD_TESTS)
  add_subdirectory(tests/support/sim)
endif()
if(COVEY_BUILD_BENCH)
  add_subdirectory(bench)
endif()
if(COVEY_INSTALL)
  include(install)
endif()
if(PROJECT_IS_TOP_LEVEL)
  include(docs/site/doxygen/reference.cmake)
endif()
if(COVEY_BUILD_TESTS)
  enable_testing()
  add_subdirectory(tests)
  if(COVEY_SANITIZE STREQUAL "none")
    add_subdirectory(docs/code)
  endif()
  include(tests/quick.cmake)
endif()
