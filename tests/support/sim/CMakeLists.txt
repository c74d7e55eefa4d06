# The harness of tests/sim and bench/mesh_sim.cpp. It is optimized like covey::sim, because simulations spend their time in it.
add_library(covey_sim_harness STATIC EXCLUDE_FROM_ALL chaos.cpp churn.cpp fault.cpp fleet.cpp invariants.cpp)
target_link_libraries(covey_sim_harness PUBLIC covey::sim)
covey_library_options(covey_sim_harness)
set_target_properties(covey_sim_harness PROPERTIES UNITY_BUILD "${COVEY_UNITY}")
