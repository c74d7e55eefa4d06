# The test of the whole cluster under faults. The suite `chaos` runs more seeds.
if(NOT TARGET test_jobs OR NOT TARGET hello)
  return()
endif()
add_custom_target(test_chaos)
add_dependencies(test_chaos peerd hello)
add_dependencies(covey_tests test_chaos)
covey_add_peerd_script(chaos chaos/main.py test_chaos options)
