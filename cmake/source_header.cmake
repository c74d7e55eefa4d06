# Keeps the includes of <covey/src.hpp> equal to the impl/*.ipp files of the library.
#   cmake -P cmake/source_header.cmake               updates the header
#   cmake -DCHECK=ON -P cmake/source_header.cmake    fails if it is out of date
cmake_minimum_required(VERSION 3.22)
cmake_path(GET CMAKE_CURRENT_LIST_DIR PARENT_PATH top)
file(GLOB files RELATIVE ${top}/include ${top}/include/covey/impl/*.ipp ${top}/include/covey/*/impl/*.ipp)
include(${CMAKE_CURRENT_LIST_DIR}/modules.cmake)
list(JOIN covey_component_rows "|" components)
list(FILTER files EXCLUDE REGEX "^covey/(${components})/")
list(TRANSFORM files REPLACE "(.+)" "#include <\\1>\n")
list(JOIN files "" includes)

file(READ ${top}/include/covey/src.hpp current)
string(REGEX REPLACE "#include <[^>]*>\n" "" preamble "${current}")
if(current STREQUAL "${preamble}${includes}")
  return()
elseif(CHECK)
  message(FATAL_ERROR "include/covey/src.hpp is out of date. Run: cmake -P cmake/source_header.cmake")
endif()
file(WRITE ${top}/include/covey/src.hpp "${preamble}${includes}")
