if(NOT TARGET covey::tune)
  add_test(NAME test_tune COMMAND sh -c "echo 'SKIPPED: covey::tune needs SQLite and RapidJSON (Debian: libsqlite3-dev rapidjson-dev)'; exit 77")
  set_tests_properties(test_tune PROPERTIES LABELS unit SKIP_RETURN_CODE 77)
  return()
endif()

# The live comparison with Optuna skips without it, and says so.
file(GLOB python CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/baselines/bin/python)
list(TRANSFORM python PREPEND COVEY_TEST_PYTHON=)

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
covey_add_test(test_tune unit ${sources} ../cluster/process.cpp ENVIRONMENT ${python})
find_package(SQLite3 REQUIRED)
target_link_libraries(test_tune PRIVATE covey::tune SQLite3::SQLite3)
file(COPY samples/ lockstep_script.py optuna_decisions.py optuna_searches.py ${PROJECT_SOURCE_DIR}/bench/tune_optuna.py
  ${PROJECT_SOURCE_DIR}/examples/tune_script.py DESTINATION ${PROJECT_BINARY_DIR}/corpus/tune)

add_executable(tune_job programs/job.cpp)
target_link_libraries(tune_job PRIVATE covey::tune)
covey_test_code(tune_job)
foreach(program tune_job peerd tune_hartmann tune_script)
  if(TARGET ${program})
    add_dependencies(test_tune ${program})
  endif()
endforeach()
