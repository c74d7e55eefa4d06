# Defines covey::http, which needs zlib and the headers of Boost.Beast and nlohmann::json, and sets COVEY_HAVE_HTTP. Also part of the
# installed package.
set(COVEY_HAVE_HTTP FALSE)
if(NOT COVEY_HTTP)
  return()
endif()
find_path(COVEY_BOOST_INCLUDE_DIR boost/beast/http/basic_parser.hpp HINTS ${Boost_INCLUDE_DIRS} ${Boost_ROOT} ENV BOOST_ROOT
  PATH_SUFFIXES include)
mark_as_advanced(COVEY_BOOST_INCLUDE_DIR)
set(covey_boost_version 0)
if(COVEY_BOOST_INCLUDE_DIR)
  file(STRINGS ${COVEY_BOOST_INCLUDE_DIR}/boost/version.hpp covey_boost_version REGEX "^#define BOOST_VERSION ")
  string(REGEX MATCH "[0-9]+" covey_boost_version "${covey_boost_version}")
endif()
if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3.10 QUIET CONFIG)
endif()
find_package(ZLIB QUIET)
if(covey_boost_version LESS 108100 OR NOT TARGET nlohmann_json::nlohmann_json OR NOT TARGET ZLIB::ZLIB)
  covey_leave_out(COVEY_HTTP covey::http
    "zlib, and Boost 1.81 and nlohmann::json 3.10 or later (Debian 12: zlib1g-dev libboost1.81-dev nlohmann-json3-dev)")
  return()
endif()
set(COVEY_HAVE_HTTP TRUE)

covey_add_library(http http/impl)
target_include_directories(covey_http SYSTEM PRIVATE ${COVEY_BOOST_INCLUDE_DIR})
target_link_libraries(covey_http PUBLIC nlohmann_json::nlohmann_json PRIVATE ZLIB::ZLIB)
