# As target_precompile_headers, in a way that a compiler cache can handle.
function(covey_precompile_headers target)
  if(CMAKE_DISABLE_PRECOMPILE_HEADERS)
    return()
  endif()
  target_precompile_headers(${target} ${ARGN})
  if(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    return()
  endif()
  # A header with timestamps would never be found in the cache, and one from another checkout would name the wrong files.
  target_compile_options(${target} PRIVATE "$<$<COMPILE_LANGUAGE:CXX>:SHELL:-Xclang -fno-pch-timestamp>")
  if(covey_unshared_launcher)
    set_property(TARGET ${target} PROPERTY CXX_COMPILER_LAUNCHER ${covey_unshared_launcher})
  endif()
endfunction()

# covey_share_precompiled(name option...): defines covey_<name>, whose precompiled covey.hpp programs with the same options use by
#   covey_precompile_headers(program REUSE_FROM covey_<name>)
# It is for speed alone: each of them names what it includes.
function(covey_share_precompiled name)
  file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/covey_${name}.cpp CONTENT "// Holds a precompiled header.\n")
  add_library(covey_${name} OBJECT EXCLUDE_FROM_ALL ${CMAKE_CURRENT_BINARY_DIR}/covey_${name}.cpp)
  target_link_libraries(covey_${name} PRIVATE covey_lean covey::asio)
  target_compile_options(covey_${name} PRIVATE ${ARGN})
  covey_precompile_headers(covey_${name} PRIVATE <covey/covey.hpp>)
  covey_own_target(covey_${name})
endfunction()
