# A program outside the tree, built as users build theirs, with g++ and with clang++.
include(other_compiler)
covey_find_other_compiler(other)
set(compilers ${CMAKE_CXX_COMPILER} ${other})
if(NOT other)
  add_test(NAME consume.other_compiler
    COMMAND sh -c "echo 'SKIPPED: no compiler of the other family (g++ 16 or clang++ 22, or later) is installed'; exit 77")
  set_tests_properties(consume.other_compiler PROPERTIES LABELS "consume;full;test_consume" SKIP_RETURN_CODE 77)
endif()

# What the packages contain.
add_custom_target(test_consume)
add_dependencies(test_consume docs_payroll)
foreach(target covey_compiled peerd peerd-run covey-operator)
  if(TARGET ${target})
    add_dependencies(test_consume ${target})
  endif()
endforeach()

# ccache, where this build uses it.
set(launcher)
if(CMAKE_CXX_COMPILER_LAUNCHER AND COVEY_CCACHE)
  set(launcher ${COVEY_CCACHE})
endif()

foreach(compiler IN LISTS compilers)
  if(compiler STREQUAL CMAKE_CXX_COMPILER)
    set(id ${CMAKE_CXX_COMPILER_ID})
  else()
    cmake_path(GET compiler FILENAME id)
  endif()
  set(ways installed tutorial)
  if(compiler STREQUAL CMAKE_CXX_COMPILER)
    list(PREPEND ways fetch_content no_peerd debian source_header)
  endif()
  foreach(way IN LISTS ways)
    set(name consume.${way}.${id})
    add_test(NAME ${name} COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/consume.sh
      ${way} ${compiler} ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR} ${CMAKE_CURRENT_BINARY_DIR}/${name})
    set_tests_properties(${name} PROPERTIES
      LABELS "consume;full;test_consume" COST 200 TIMEOUT 1200 RUN_SERIAL ON SKIP_RETURN_CODE 77
      ENVIRONMENT "CMAKE_COMMAND=${CMAKE_COMMAND};LAUNCHER=${launcher};ARROW_ROOT=${covey_arrow_prefix}")
  endforeach()
endforeach()
