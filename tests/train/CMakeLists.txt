# The test of the event files skips without TensorBoard, and says so.
file(GLOB python CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/baselines/bin/python)
list(TRANSFORM python PREPEND COVEY_TEST_PYTHON=)

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
covey_add_test(test_train unit ${sources} ../cluster/process.cpp ENVIRONMENT ${python} COVEY_TEST_TRAIN_DIR=${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(test_train PRIVATE covey::train)
file(COPY samples/ DESTINATION ${PROJECT_BINARY_DIR}/corpus/train)

add_executable(train_preempted programs/preempted.cpp)
target_link_libraries(train_preempted PRIVATE covey::train)
covey_test_code(train_preempted)
add_dependencies(test_train train_preempted)
if(TARGET peerd-run)
  add_dependencies(test_train peerd-run)
endif()
