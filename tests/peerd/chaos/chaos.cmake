# The test of the whole cluster under faults. The suite `chaos` runs more seeds.
if(NOT TARGET hello)
  return()
endif()
add_custom_target(test_chaos)
add_dependencies(test_chaos peerd hello)
add_dependencies(covey_tests test_chaos)
covey_add_peerd_script(chaos chaos/main.py test_chaos options 2 3)
# A reboot and a partition; a drain and the loss of each daemon in turn. A seed ends itself after MAX_SEED_S, and prints its history.
set_tests_properties(chaos.2 chaos.3 PROPERTIES TIMEOUT 1300 PROCESSORS 2)
