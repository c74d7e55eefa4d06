# Functions that define the compiled libraries. Also part of the installed package.
# `covey_include_dir` is the folder with covey's headers.
include_guard(GLOBAL)

# covey_check_linker_flag(FLAGS VARIABLE): checks at every configuration, because packages come and go. A value that the user has set is kept.
function(covey_check_linker_flag flags variable)
  get_property(type CACHE ${variable} PROPERTY TYPE)
  if(type STREQUAL "INTERNAL")
    unset(${variable} CACHE)
  endif()
  set(CMAKE_REQUIRED_QUIET ON)
  include(CheckLinkerFlag)
  check_linker_flag(CXX "${flags}" ${variable})
endfunction()

# covey_find_library(NAME HEADER): defines covey_deps::NAME if libNAME and that header of it are installed.
function(covey_find_library name header)
  string(TOUPPER COVEY_${name} prefix)
  find_path(${prefix}_INCLUDE_DIR ${header})
  find_library(${prefix}_LIBRARY ${name})
  mark_as_advanced(${prefix}_INCLUDE_DIR ${prefix}_LIBRARY)
  if(${prefix}_INCLUDE_DIR AND ${prefix}_LIBRARY AND NOT TARGET covey_deps::${name})
    add_library(covey_deps::${name} INTERFACE IMPORTED GLOBAL)
    target_include_directories(covey_deps::${name} INTERFACE ${${prefix}_INCLUDE_DIR})
    target_link_libraries(covey_deps::${name} INTERFACE ${${prefix}_LIBRARY})
  endif()
endfunction()

# covey_folder_sources(VARIABLE FOLDER...): writes one source file for the *.ipp files of each folder below covey/, so that folders compile
# concurrently and a change recompiles only one.
function(covey_folder_sources variable)
  set(sources)
  foreach(folder IN LISTS ARGN)
    string(REGEX REPLACE "/impl$" "" source covey_${folder})
    string(REPLACE "/" "_" source ${source}.cpp)
    string(REGEX REPLACE "^peer/" "" folder ${folder})
    file(GLOB files RELATIVE ${covey_include_dir} CONFIGURE_DEPENDS ${covey_include_dir}/covey/${folder}/*.ipp)
    list(TRANSFORM files REPLACE "(.+)" "#include <\\1>\n")
    list(JOIN files "" files)
    file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/${source} CONTENT "#ifndef COVEY_DEFERRED\n${files}#endif\n" @ONLY)
    list(APPEND sources ${CMAKE_CURRENT_BINARY_DIR}/${source})
  endforeach()
  set(${variable} ${sources} PARENT_SCOPE)
endfunction()

function(covey_library_options target)
  set_target_properties(${target} PROPERTIES POSITION_INDEPENDENT_CODE ON CXX_SCAN_FOR_MODULES OFF)
  if(COMMAND covey_own_target)
    covey_own_target(${target})
  else()
    target_compile_options(${target} PRIVATE -w)  # a project's warnings are for its own code
  endif()
  # GCC warns of a local class in a coroutine of an included file, because several files might include it. Here only one does.
  target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
  if(COVEY_SANITIZE MATCHES "address|thread")
    target_compile_options(${target} PRIVATE -gline-tables-only)
  endif()
endfunction()

# covey_add_library(NAME FOLDER...): defines covey::NAME from the *.ipp files of these folders.
function(covey_add_library name)
  covey_folder_sources(sources ${ARGN})
  add_library(covey_${name} STATIC EXCLUDE_FROM_ALL ${sources})
  add_library(covey::${name} ALIAS covey_${name})
  target_link_libraries(covey_${name} PUBLIC covey::covey)
  covey_library_options(covey_${name})
  if(COVEY_SANITIZE MATCHES "address|thread" AND NOT name STREQUAL "sim")
    target_compile_options(covey_${name} PRIVATE -O0)
  endif()
endfunction()

# covey_add_runtime(TARGET): defines the static library with the runtime, from covey_lean_objects and covey_runtime_objects.
function(covey_add_runtime name)
  foreach(kind lean runtime)
    add_library(covey_${kind}_objects OBJECT EXCLUDE_FROM_ALL)
    foreach(folder IN LISTS covey_${kind}_folders)
      string(REGEX REPLACE "/.*" "" module ${folder})
      covey_folder_sources(source ${folder})
      target_sources(covey_${kind}_objects PRIVATE ${source})
      if(COVEY_SANITIZE MATCHES "address|thread" AND module MATCHES "^(actor|call|group|object|place|peer|serve)$")
        # Clang takes twice as long to optimize their instrumented coroutines, and none of them computes much.
        set_source_files_properties(${source} PROPERTIES COMPILE_OPTIONS -O0)
      elseif(covey_${module}_SMALL)
        set_source_files_properties(${source} PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:-Os>)
      endif()
    endforeach()
    target_compile_definitions(covey_${kind}_objects PRIVATE COVEY_COMPILED=1 ASIO_NO_DEPRECATED)
    target_link_libraries(covey_${kind}_objects PRIVATE covey::header_only)
    covey_library_options(covey_${kind}_objects)
    # Lets a program that links with --gc-sections drop the functions that it does not use.
    target_compile_options(covey_${kind}_objects PRIVATE "$<$<CONFIG:Release>:-ffunction-sections;-fdata-sections>")
  endforeach()

  # CMake's default of -O3 lengthens the first build, and the benchmarks use -O2. Flags that a project chooses are kept.
  if(CMAKE_CXX_FLAGS_RELEASE STREQUAL "-O3 -DNDEBUG")
    set_property(TARGET covey_lean_objects covey_runtime_objects APPEND PROPERTY COMPILE_OPTIONS $<$<CONFIG:Release>:-O2>)
  endif()
  covey_add_archive(${name} covey_lean_objects covey_runtime_objects)
endfunction()

function(covey_add_archive name)
  list(TRANSFORM ARGN REPLACE ".+" "$<TARGET_OBJECTS:\\0>" OUTPUT_VARIABLE objects)
  add_library(${name} STATIC EXCLUDE_FROM_ALL ${objects})
  set_target_properties(${name} PROPERTIES LINKER_LANGUAGE CXX)
  target_compile_definitions(${name} INTERFACE COVEY_COMPILED=1)
  target_link_libraries(${name} INTERFACE covey::header_only)
endfunction()

# covey_leave_out(OPTION "what" "what it needs"): an error if the option is ON, and a message if it is AUTO.
function(covey_leave_out option what needs)
  if(NOT ${option} STREQUAL "AUTO")
    message(FATAL_ERROR "${option} is ON, which needs ${needs}")
  endif()
  message(STATUS "covey: ${what} is left out, because it needs ${needs}")
endfunction()
