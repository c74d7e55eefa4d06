# Three examples on three peers, for the quick tests. test_cluster has the thorough cases, but needs every example.
# covey_example_test(NAME PATTERN): it must exit with 0, and print something that matches.
function(covey_example_test name pattern)
  if(TARGET ${name} AND TARGET peerd)
    add_test(NAME example.${name}
      COMMAND ${covey_isolated} sh -c "\"$0\" run -n 3 \"$1\" && echo 'exit code 0'" $<TARGET_FILE:peerd> $<TARGET_FILE:${name}>)
    set_tests_properties(example.${name} PROPERTIES LABELS "cluster;test_cluster" TIMEOUT 120 PASS_REGULAR_EXPRESSION "${pattern}.*exit code 0")
  endif()
endfunction()

covey_example_test(hello "hello from.*hello from.*hello from")
covey_example_test(counter "each: 3000")
covey_example_test(failures "1 - 4.*100 answers, the last is 42")
