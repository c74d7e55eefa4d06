# Defines covey::process. Also part of the installed package.
covey_add_library(process process/impl process/impl/sandboxes process/impl/remote)
covey_add_library(process_images process/impl/images process/impl/launching)  # all that peerd needs
target_link_libraries(covey_process PUBLIC covey::process_images)

# The agent, which the library embeds and starts for each command and sandbox. Linked statically, it runs in any image.
covey_folder_sources(covey_agent_source process/impl/agent)
add_executable(covey_agent EXCLUDE_FROM_ALL ${covey_agent_source})
target_include_directories(covey_agent PRIVATE ${covey_include_dir})
target_compile_features(covey_agent PRIVATE cxx_std_20)
target_compile_definitions(covey_agent PRIVATE COVEY_COMPILED=1)
covey_library_options(covey_agent)
target_compile_options(covey_agent PRIVATE -Os -g0 -fno-sanitize=all -ffunction-sections -fdata-sections)
target_link_options(covey_agent PRIVATE -s -fno-sanitize=all LINKER:--gc-sections)
covey_check_linker_flag("-static-pie;-fno-sanitize=all" COVEY_HAVE_STATIC_LIBC)
if(COVEY_HAVE_STATIC_LIBC)
  target_link_options(covey_agent PRIVATE -static-pie)
else()
  message(STATUS "covey: images for commands and sandboxes must have this system's C and C++ libraries, because it has no static ones")
endif()

set(covey_agent_bytes ${CMAKE_CURRENT_BINARY_DIR}/covey_agent_bytes)
# glibc crashes at the start of a static PIE that has a run path. A project, its flags or its compiler may give one to every program.
file(CONFIGURE OUTPUT ${covey_agent_bytes}.cmake @ONLY CONTENT [[
cmake_minimum_required(VERSION 4.4)
file(COPY_FILE "${AGENT}" "${BYTES}")
if("@COVEY_HAVE_STATIC_LIBC@")
  file(RPATH_REMOVE FILE "${BYTES}")
endif()
]])
add_custom_command(OUTPUT ${covey_agent_bytes}.bin DEPENDS covey_agent ${covey_agent_bytes}.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} -DAGENT=$<TARGET_FILE:covey_agent> -DBYTES=${covey_agent_bytes}.bin -P ${covey_agent_bytes}.cmake)
file(CONFIGURE OUTPUT ${covey_agent_bytes}.cpp @ONLY CONTENT [[asm(R"(
.pushsection .rodata
.globl covey_agent_bytes, covey_agent_size
.hidden covey_agent_bytes, covey_agent_size
.balign 4
covey_agent_size: .4byte 1f - covey_agent_bytes
covey_agent_bytes: .incbin "@covey_agent_bytes@.bin"
1: .popsection
)");
]])
set_source_files_properties(${covey_agent_bytes}.cpp PROPERTIES OBJECT_DEPENDS ${covey_agent_bytes}.bin COMPILE_OPTIONS -fno-lto)
target_sources(covey_process PRIVATE ${covey_agent_bytes}.cpp)

# Control code, optimized for size and compile time.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_process.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp
  ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_sandboxes.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_remote.cpp
  ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_launching.cpp
  PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:-Os>)

# Only sandboxes need libseccomp.
covey_find_library(seccomp seccomp.h)
if(TARGET covey_deps::seccomp)
  target_link_libraries(covey_process PRIVATE covey_deps::seccomp)
else()
  set_property(SOURCE ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_sandboxes.cpp APPEND PROPERTY COMPILE_DEFINITIONS COVEY_NO_SECCOMP)
  message(STATUS "covey: covey::sandbox is left out, because it needs libseccomp (Debian: libseccomp-dev)")
endif()

# Without nlohmann::json, the base of an image can only be a root file system.
if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3.10 QUIET CONFIG)
endif()
if(TARGET nlohmann_json::nlohmann_json)
  target_link_libraries(covey_process_images PRIVATE nlohmann_json::nlohmann_json)
endif()
# Lets peerd drop the functions that it does not use.
set_property(SOURCE ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_launching.cpp
  APPEND PROPERTY COMPILE_OPTIONS $<$<CONFIG:Release>:-ffunction-sections> $<$<AND:$<CONFIG:Release>,$<CXX_COMPILER_ID:Clang>>:-Oz>)
