# The relay of apps without a daemon: relay_driver runs it, and Python plays the clients and replicas.
add_executable(relay_driver ${here}/relay/driver.cpp)
target_link_libraries(relay_driver PRIVATE peerd_relay)
covey_test_code(relay_driver)
add_custom_target(test_relay)
add_dependencies(test_relay relay_driver)
add_dependencies(covey_tests test_relay)

list(APPEND python_environment COVEY_TEST_RELAY=$<TARGET_FILE:relay_driver>)
covey_add_peerd_script(relay relay/transparency.py test_relay conversations mutations)
covey_add_peerd_script(relay relay/protocol.py test_relay framing headers isolation reuse tunnels backpressure probes)
covey_add_peerd_script(relay relay/routing.py test_relay balance keys waiting burst starvation retries withdrawal silence secrets closing lost)
covey_add_peerd_script(relay relay/prompts.py test_relay prefixes overload bodies)
set_tests_properties(relay.lost PROPERTIES LABELS "cluster;full")
