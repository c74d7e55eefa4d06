# Keeps the includes of <covey/src.hpp> equal to the impl/*.ipp files of the library.
#   cmake -P cmake/source_header.cmake               updates the header
#   cmake -DCHECK=ON -P cmake/source_header.cmake    fails if it is out of date
cmake_minimum_required(VERSION 4.4)
cmake_path(GET CMAKE_CURRENT_LIST_DIR PARENT_PATH top)
include(${CMAKE_CURRENT_LIST_DIR}/modules.cmake)
set(folders ${covey_lean_folders} ${covey_runtime_folders})
list(TRANSFORM folders REPLACE "^peer/" "")
list(TRANSFORM folders REPLACE "(.+)" "${top}/include/covey/\\1/*.ipp")
file(GLOB files RELATIVE ${top}/include ${folders})
list(SORT files)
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
