# covey-operator. It does not link covey. The tests link the library.
add_library(covey_operator_parts STATIC cluster.cpp controller.cpp executor.cpp job.cpp plan.cpp pods.cpp service.cpp)
target_link_libraries(covey_operator_parts PUBLIC covey_kubernetes)
add_executable(covey-operator main.cpp)
target_link_libraries(covey-operator PRIVATE covey_operator_parts CLI11::CLI11)
foreach(target covey_operator_parts covey-operator)
  # It mostly waits, so it trades speed for compile time.
  target_compile_options(${target} PRIVATE $<IF:$<STREQUAL:${COVEY_SANITIZE},none>,$<$<CONFIG:Release>:-O1>,-O0>)
  covey_own_target(${target})
endforeach()
set_target_properties(covey_operator_parts PROPERTIES UNITY_BUILD ${COVEY_UNITY})
