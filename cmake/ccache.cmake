# Uses ccache where it is installed. The sloppiness is what ccache needs to cache files that use a precompiled header.
find_program(COVEY_CCACHE ccache)
if(COVEY_CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime)
  # For targets with Clang's precompiled headers, which hold absolute paths; see covey_precompile_headers.
  set(covey_unshared_launcher ${CMAKE_CXX_COMPILER_LAUNCHER} ${COVEY_CCACHE})
  # Relative paths let checkouts share results. A build for a debugger must name its own sources.
  if(CMAKE_BUILD_TYPE STREQUAL "Release" OR NOT COVEY_SANITIZE STREQUAL "none")
    list(APPEND CMAKE_CXX_COMPILER_LAUNCHER CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} CCACHE_NOHASHDIR=1)
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
      add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=>)
    endif()
  endif()
  list(APPEND CMAKE_CXX_COMPILER_LAUNCHER CCACHE_IGNOREOPTIONS=--param=ggc-min-heapsize=524288 ${CMAKE_CURRENT_LIST_DIR}/cached-compile ${COVEY_CCACHE})
endif()
# GCC is 5% faster if it collects its garbage less often.
add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=524288>)
