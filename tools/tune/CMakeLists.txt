# covey-tune, the command that tunes any program.
if(NOT TARGET covey::tune)
  return()
endif()
add_executable(covey-tune arguments.cpp best_checkpoint.cpp checkpoint_collector.cpp main.cpp settings.cpp study_folder.cpp summary.cpp
  unsent_variables.cpp)
target_include_directories(covey-tune PRIVATE ..)
target_link_libraries(covey-tune PRIVATE covey::compiled covey::tune nlohmann_json::nlohmann_json)
target_compile_options(covey-tune PRIVATE $<IF:$<STREQUAL:${COVEY_SANITIZE},none>,$<$<CONFIG:Release>:-Os>,-O0>
  $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
if(COVEY_SANITIZE STREQUAL "none")
  target_link_options(covey-tune PRIVATE $<$<CONFIG:Release>:LINKER:--gc-sections>)
endif()
set_target_properties(covey-tune PROPERTIES UNITY_BUILD ${COVEY_UNITY} UNITY_BUILD_BATCH_SIZE 0)
if(NOT CMAKE_RUNTIME_OUTPUT_DIRECTORY)
  set_target_properties(covey-tune PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
endif()
covey_own_target(covey-tune)
