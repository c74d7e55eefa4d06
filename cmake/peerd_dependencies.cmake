# The libraries that peerd needs. `covey_peerd_missing` lists the Debian packages of those that are not installed. With COVEY_BUILD_TOOLS,
# the small header-only ones are downloaded instead, and the lack of any other is an error.
set(covey_peerd_missing)
macro(covey_peerd_needs name repository tag target include_dir debian)
  if(NOT TARGET ${target})
    if(COVEY_BUILD_TOOLS)
      covey_fetch_headers(${name} ${repository} ${tag} ${target} ${include_dir} "${debian}")
    else()
      list(APPEND covey_peerd_missing "${debian}")
    endif()
  endif()
endmacro()

if(NOT TARGET CLI11::CLI11)
  find_package(CLI11 QUIET CONFIG)
endif()
covey_peerd_needs(cli11 https://github.com/CLIUtils/CLI11.git v2.3.2 CLI11::CLI11 include libcli11-dev)

if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3 QUIET CONFIG)
endif()
covey_peerd_needs(nlohmann_json https://github.com/nlohmann/json.git v3.11.2 nlohmann_json::nlohmann_json include nlohmann-json3-dev)

# Debian and Ubuntu ship a compiled library, whose options pkg-config knows. Elsewhere it is a header with a CMake package.
if(NOT TARGET httplib::httplib)
  find_package(httplib QUIET CONFIG)
endif()
# That library uses libstdc++ and does not link with libc++.
include(CheckCXXSymbolExists)
check_cxx_symbol_exists(__GLIBCXX__ cstddef COVEY_USES_LIBSTDCXX)
if(NOT TARGET httplib::httplib AND COVEY_USES_LIBSTDCXX)
  find_package(PkgConfig QUIET)
  if(PkgConfig_FOUND)
    pkg_check_modules(covey_httplib QUIET IMPORTED_TARGET cpp-httplib)
  endif()
  if(TARGET PkgConfig::covey_httplib)
    add_library(httplib::httplib INTERFACE IMPORTED)
    target_link_libraries(httplib::httplib INTERFACE PkgConfig::covey_httplib)
  endif()
endif()
covey_peerd_needs(httplib https://github.com/yhirose/cpp-httplib.git v0.53.1 httplib::httplib . "libcpp-httplib-dev pkg-config")

find_path(COVEY_BOOST_INCLUDE_DIR boost/beast/http/basic_parser.hpp HINTS ${Boost_INCLUDE_DIRS} ${Boost_ROOT} ENV BOOST_ROOT
  PATH_SUFFIXES include)
mark_as_advanced(COVEY_BOOST_INCLUDE_DIR)
if(NOT TARGET covey_deps::beast AND EXISTS ${COVEY_BOOST_INCLUDE_DIR}/boost/url.hpp)  # new in 1.81
  add_library(covey_deps::beast INTERFACE IMPORTED GLOBAL)
  target_include_directories(covey_deps::beast INTERFACE ${COVEY_BOOST_INCLUDE_DIR})
endif()
covey_find_library(cctz cctz/time_zone.h)
covey_find_library(elf gelf.h)
covey_find_library(nghttp2 nghttp2/nghttp2.h)
covey_find_library(seccomp seccomp.h)
find_package(SQLite3 QUIET)
find_package(tomlplusplus 3.2 QUIET CONFIG)

set(covey_peerd_targets covey_deps::beast covey_deps::cctz covey_deps::elf covey_deps::nghttp2 covey_deps::seccomp SQLite3::SQLite3
  tomlplusplus::tomlplusplus)
set(covey_peerd_packages libboost1.81-dev libcctz-dev libelf-dev libnghttp2-dev libseccomp-dev libsqlite3-dev libtomlplusplus-dev)
foreach(target package IN ZIP_LISTS covey_peerd_targets covey_peerd_packages)
  if(NOT TARGET ${target})
    list(APPEND covey_peerd_missing ${package})
  endif()
endforeach()
list(JOIN covey_peerd_missing " " covey_peerd_missing)
if(covey_peerd_missing AND COVEY_BUILD_TOOLS)
  message(FATAL_ERROR "peerd needs the Debian packages ${covey_peerd_missing}. Install them, or configure with -DCOVEY_BUILD_TOOLS=OFF "
    "to build only the library and peerd-run.")
endif()
