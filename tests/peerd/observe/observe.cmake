# test_observe: real jobs as `peerd top`, `why`, `trace`, /metrics and the dashboard in Chromium show them, and peerd's footprint.
add_custom_target(test_observe)
find_package(Python3 3.10 QUIET COMPONENTS Interpreter)
if(NOT Python3_FOUND OR NOT TARGET peerd)
  add_test(NAME test_observe COMMAND sh -c "echo 'SKIPPED: the views of jobs are tested with Python 3.10 and peerd'; exit 77")
  set_tests_properties(test_observe PROPERTIES LABELS "cluster;test_observe" SKIP_RETURN_CODE 77)
  return()
endif()
add_executable(observe_job ${CMAKE_CURRENT_LIST_DIR}/programs/job.cpp)
target_link_libraries(observe_job PRIVATE covey::compiled)
covey_test_code(observe_job)
add_dependencies(test_observe observe_job peerd)
add_dependencies(covey_tests test_observe)
set(service "")
if(TARGET serve_echo)
  set(service $<TARGET_FILE:serve_echo>)
  add_dependencies(test_observe serve_echo)
endif()

# A script stands in for a Catch2 program, so that the cases are registered like all others.
set(program $<TARGET_FILE_DIR:observe_job>/test_observe)
file(GENERATE OUTPUT ${program} CONTENT "#!/bin/sh
export COVEY_TEST_PEERD='$<TARGET_FILE:peerd>' COVEY_TEST_JOB='$<TARGET_FILE:observe_job>' COVEY_TEST_SERVICE='${service}'
export COVEY_TEST_HAS_SQLITE=$<BOOL:$<TARGET_PROPERTY:covey_deps::sqlite,INTERFACE_COMPILE_DEFINITIONS>>
export COVEY_TEST_IS_RELEASE=$<AND:$<CONFIG:Release>,$<STREQUAL:${COVEY_SANITIZE},none>>
exec '${Python3_EXECUTABLE}' -B '${CMAKE_CURRENT_LIST_DIR}/main.py' \"$@\"\n"
  FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE)
set(script ${CMAKE_CURRENT_BINARY_DIR}/test_observe_cases)
file(GENERATE OUTPUT ${script}$<CONFIG>.cmake CONTENT "include(\"${PROJECT_SOURCE_DIR}/tests/support/register_cases.cmake\")
covey_register_cases(test_observe \"${program}\" cluster 1 ${covey_time_factor} \"\")\n")
set(config ${CMAKE_BUILD_TYPE})
if(CMAKE_CONFIGURATION_TYPES)
  set(config "\${CTEST_CONFIGURATION_TYPE}")
endif()
set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${script}${config}.cmake)
