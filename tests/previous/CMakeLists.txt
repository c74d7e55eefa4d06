# Compiles the programs of the last release with this build's library. main.py lists them in previous/programs.cmake of the build folder.
function(covey_previous_program name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SOURCES;INCLUDES;DEFINITIONS;OPTIONS;LIBRARIES")
  if(NOT "covey_test_support" IN_LIST arg_LIBRARIES)
    list(APPEND arg_LIBRARIES covey::asio)
  endif()
  add_executable(${name} EXCLUDE_FROM_ALL ${arg_SOURCES})
  target_include_directories(${name} BEFORE PRIVATE ${arg_INCLUDES})
  target_compile_definitions(${name} PRIVATE ${arg_DEFINITIONS})
  target_compile_options(${name} PRIVATE -w -g0 ${arg_OPTIONS})  # a later release may add warnings
  target_link_libraries(${name} PRIVATE covey::covey ${arg_LIBRARIES})
  set_target_properties(${name} PROPERTIES CXX_EXTENSIONS OFF RUNTIME_OUTPUT_DIRECTORY $<1:${PROJECT_BINARY_DIR}/previous/bin>)
endfunction()

file(GLOB programs CONFIGURE_DEPENDS ${PROJECT_BINARY_DIR}/previous/programs.cmake)
if(programs)
  include(${programs})
endif()
