# The comparison with the installed Gymnasium skips without it, and says so.
file(GLOB python CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/baselines/bin/python)
list(TRANSFORM python PREPEND COVEY_TEST_PYTHON=)
set(environment ${python} COVEY_TEST_RL_DIR=${CMAKE_CURRENT_SOURCE_DIR})

covey_add_test(test_rl unit cartpole.cpp inputs.cpp policies.cpp returns.cpp runners.cpp ../cluster/process.cpp ENVIRONMENT ${environment})
target_link_libraries(test_rl PRIVATE covey::rl)
foreach(program peerd cartpole)
  if(TARGET ${program})
    add_dependencies(test_rl ${program})
  endif()
endforeach()

if(NOT TARGET covey::rl_libtorch)
  add_test(NAME test_rl_libtorch COMMAND sh -c "echo 'SKIPPED: the learners need tools/deps torch, and a build without sanitizers'; exit 77")
  set_tests_properties(test_rl_libtorch PROPERTIES LABELS unit SKIP_RETURN_CODE 77)
  return()
endif()
covey_add_test(test_rl_libtorch unit learners.cpp ../cluster/process.cpp ENVIRONMENT ${environment})
target_link_libraries(test_rl_libtorch PRIVATE covey::rl_libtorch)

add_executable(rl_tasks EXCLUDE_FROM_ALL tasks.cpp)  # for .ci/full
target_link_libraries(rl_tasks PRIVATE covey_test_support covey::rl_libtorch)
covey_test_code(rl_tasks PRECOMPILED cases)
