# test_operator uses a mock API server. operator.end_to_end needs `tools/deps kubernetes`, and runs in .ci/full.
if(NOT TARGET covey-operator)
  return()
endif()
covey_add_test(test_operator unit client.cpp controller.cpp mock_api.cpp parsing.cpp plans.cpp)
target_link_libraries(test_operator PRIVATE covey_operator_parts)
if(COVEY_SANITIZE STREQUAL "none")
  add_dependencies(covey_tests covey-operator)  # also for the Debian packages of tests/consume
endif()

find_package(Python3 QUIET COMPONENTS Interpreter)
if(Python3_FOUND AND COVEY_SANITIZE STREQUAL "none")
  add_test(NAME operator.end_to_end COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/end_to_end.py
    ${PROJECT_SOURCE_DIR}/build/tools/kubernetes/bin $<TARGET_FILE_DIR:covey-operator>)
  set_tests_properties(operator.end_to_end PROPERTIES LABELS "hosts;full" TIMEOUT 3600 SKIP_RETURN_CODE 77 RUN_SERIAL ON)
endif()
