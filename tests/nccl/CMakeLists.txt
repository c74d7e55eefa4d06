# Groups of devices, with NCCL between those of the fake CUDA runtime (fake_nccl.hpp) in place of the real one.
if(NOT COVEY_HAVE_NCCL)
  add_test(NAME test_nccl COMMAND sh -c "echo 'SKIPPED: NCCL is not installed (or COVEY_CUDA is OFF)'; exit 77")
  set_tests_properties(test_nccl PROPERTIES LABELS gpu SKIP_RETURN_CODE 77)
  return()
endif()

add_library(covey_fake_nccl STATIC fake_nccl.cpp $<TARGET_PROPERTY:covey_nccl,SOURCES>)
target_include_directories(covey_fake_nccl PRIVATE ${PROJECT_SOURCE_DIR}/tests)
target_include_directories(covey_fake_nccl SYSTEM PUBLIC ${COVEY_NCCL_INCLUDE_DIR})
target_link_libraries(covey_fake_nccl PUBLIC covey_fake_gpu)
covey_test_code(covey_fake_nccl)

covey_add_test(test_nccl gpu group.cpp)
target_link_libraries(test_nccl PRIVATE covey_fake_nccl)
