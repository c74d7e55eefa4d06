# Programs frozen at commit 9d9b082. Never edit them: if one fails, the library has broken its users.
if(NOT COVEY_SANITIZE STREQUAL "none" OR NOT COVEY_BUILD_TOOLS)
  return()
endif()

add_library(compat_headers OBJECT headers.cpp)
target_link_libraries(compat_headers PRIVATE covey::covey)
covey_test_code(compat_headers PRECOMPILED none)
add_custom_target(test_compat)
add_dependencies(test_compat compat_headers peerd)
add_dependencies(covey_tests test_compat)

# Runs the program on three peers. It must exit with 0 and print something that matches `expected`.
function(covey_compat_test name library expected)
  add_executable(compat_${name} ${name}.cpp)
  target_link_libraries(compat_${name} PRIVATE ${library})
  covey_test_code(compat_${name} PRECOMPILED none)
  add_dependencies(test_compat compat_${name})
  add_test(NAME compat.${name}
    COMMAND ${covey_isolated} sh -c "\"$0\" run -n 3 \"$1\" && echo 'exit code 0'"
      $<TARGET_FILE:peerd> $<TARGET_FILE:compat_${name}>)
  set_tests_properties(compat.${name} PROPERTIES LABELS "cluster;test_compat" TIMEOUT 120 PASS_REGULAR_EXPRESSION "${expected}.*exit code 0")
endfunction()

covey_compat_test(hello covey::covey "hello from.*hello from.*hello from")
covey_compat_test(counter covey::compiled "3000")
covey_compat_test(failures covey "1 - 4.*100 answers, the last is 42")

# Frozen at commit b5e6f32. GCC 12 warns of their arguments.
covey_compat_test(temporaries covey::covey "forms, 0 wrong")
if(TARGET covey::durable)
  covey_compat_test(durable_temporaries covey::durable "results: 1 2 3 4 5 0 6 1 1 0 9 10 11 12 13 14 15 ")
endif()

# Frozen at commit 22a8d5b8.
covey_compat_test(durations covey::covey "durations: 0 wrong")
covey_compat_test(duration_options covey::covey "options: 0 wrong")
# Frozen as release 0.3 accepted it. It causes a warning.
covey_compat_test(inherited_cache covey::covey "totals: 42 42 42")
