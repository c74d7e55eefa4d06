# Sets `covey_compiled_sources`: a file for each room that includes all its impl/*.ipp, so that rooms compile side by side and a
# change in one compiles that one again. The last one is for what composes the rooms. `covey_gpu_source`, `covey_nccl_source` and
# `covey_fabric_source` are those of rooms that need CUDA, NCCL and libfabric, and are libraries of their own. So is `covey_http_source`.
set(covey_compiled_sources)
file(GLOB covey_rooms RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/include/covey CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/include/covey/*/impl)
list(FILTER covey_rooms EXCLUDE REGEX "^(data|storage|durable|train|libtorch|tune|rl)/")  # each has its own .cmake file
foreach(impl IN LISTS covey_rooms ITEMS impl)
  file(GLOB files RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/include CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/include/covey/${impl}/*.ipp)
  list(TRANSFORM files REPLACE "(.+)" "#include <\\1>\n")
  list(JOIN files "" files)
  cmake_path(GET impl PARENT_PATH room)
  if(NOT room)
    set(room peer)
  endif()
  file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/covey_${room}.cpp CONTENT "${files}" @ONLY)
  if(room MATCHES "^(gpu|nccl|fabric|http)$")
    set(covey_${room}_source ${CMAKE_CURRENT_BINARY_DIR}/covey_${room}.cpp)
  else()
    list(APPEND covey_compiled_sources ${CMAKE_CURRENT_BINARY_DIR}/covey_${room}.cpp)
  endif()
endforeach()
