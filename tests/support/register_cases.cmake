# Included by CTest. Registers every Catch2 case as a test named "<program>: <case>".
#
# Tags on a case change how it runs:
#   [timeout=N]  its time limit is N seconds instead of 120; both are multiplied by COVEY_TEST_TIME_FACTOR (3 with sanitizers)
#   [waits]      it mostly sleeps, so it takes a quarter of a core
#   [busy]       it takes a whole core
#   [long]       it is a test only with COVEY_TEST_LONG set, as in .ci/full
#   [downloads]  it has the machine's network instead of its own (isolate_test.cpp)
#   [serial]     nothing else runs at the same time
# Shares of a core apply when COVEY_TEST_QUARTER_CORES is set; `ctest -j` then counts quarters. tools/test does this.

# Called by the output of `<program> --list-for-ctest`, with the arguments of covey_register_cases in scope.
function(covey_register_case name filter tags)
  if(tags MATCHES "\\[long\\]" AND NOT DEFINED ENV{COVEY_TEST_LONG})
    return()
  endif()
  set(file "${ARGN}")  # absent in the output of a program that has not been rebuilt
  # The short sanitizer suites leave models out. The long ones run them.
  if(file MATCHES "tests/([a-z]+/model_[a-z_]+|place/stealing)\\.cpp$")
    list(APPEND label model)
  endif()
  set(test "${target}: ${name}")
  set(seconds 120)
  if(tags MATCHES "\\[timeout=([0-9]+)\\]")
    set(seconds ${CMAKE_MATCH_1})
  endif()
  math(EXPR seconds "${seconds} * ${time_factor}")
  if(tags MATCHES "\\[waits\\]" OR NOT DEFINED ENV{COVEY_TEST_QUARTER_CORES})
    set(quarters 1)
  elseif(tags MATCHES "\\[busy\\]")
    set(quarters 4)
  endif()
  if(tags MATCHES "\\[downloads\\]")
    list(APPEND environment COVEY_TEST_SHARED_NETWORK=1)
  endif()
  add_test("${test}" "${bin}/isolate_test" "${program}" "${filter}")
  set_tests_properties("${test}" PROPERTIES LABELS "${label};${target}" TIMEOUT ${seconds} PROCESSORS ${quarters}
    ENVIRONMENT "${environment}" SKIP_RETURN_CODE 77 FAIL_REGULAR_EXPRESSION "No test cases matched;No tests ran")
  if(target STREQUAL "test_python")  # each is a whole file, which would otherwise start last and run alone
    set_tests_properties("${test}" PROPERTIES COST 20)
  endif()
  if(tags MATCHES "\\[serial\\]")
    set_tests_properties("${test}" PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()

function(covey_register_cases target program label quarters time_factor environment)
  cmake_path(GET program PARENT_PATH bin)
  if(DEFINED ENV{COVEY_TEST_TIME_FACTOR})
    set(time_factor $ENV{COVEY_TEST_TIME_FACTOR})
  endif()
  execute_process(COMMAND "${program}" --list-for-ctest OUTPUT_VARIABLE cases ERROR_QUIET RESULT_VARIABLE status TIMEOUT 60)
  if(status EQUAL 0 AND cases MATCHES "covey_register_case")
    cmake_language(EVAL CODE "${cases}")
  else()
    add_test(${target} sh -c "echo \"FAILED: $0 is not built or lists no cases\"; \"$0\" --list-for-ctest; exit 1" "${program}")
    set_tests_properties(${target} PROPERTIES LABELS "${label};${target}" TIMEOUT 60)
  endif()
endfunction()
