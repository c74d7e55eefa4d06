# The libraries that only peerd needs. With COVEY_BUILD_TOOLS, missing ones are downloaded. Without it nothing is downloaded, and
# `covey_peerd_missing` lists their Debian packages.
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

# Boost is too large to download, so the relay of apps also builds without its HTTP parser.
if(NOT TARGET covey_deps::beast)
  find_path(COVEY_BOOST_INCLUDE_DIR boost/beast/http/basic_parser.hpp HINTS ${Boost_INCLUDE_DIRS} ${Boost_ROOT} ENV BOOST_ROOT
    PATH_SUFFIXES include)
  mark_as_advanced(COVEY_BOOST_INCLUDE_DIR)
  add_library(covey_deps::beast INTERFACE IMPORTED GLOBAL)
  if(EXISTS ${COVEY_BOOST_INCLUDE_DIR}/boost/url.hpp)  # new in 1.81
    target_include_directories(covey_deps::beast INTERFACE ${COVEY_BOOST_INCLUDE_DIR})
  else()
    target_compile_definitions(covey_deps::beast INTERFACE COVEY_NO_BEAST)
    message(STATUS "covey: peerd routes only whole connections to apps, because requests need Boost 1.81 (Debian 12: libboost1.81-dev)")
  endif()
endif()
