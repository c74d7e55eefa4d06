if(NOT COVEY_HAVE_DATA)
  add_test(NAME test_data COMMAND sh -c "echo 'SKIPPED: covey::data needs Apache Arrow; run tools/deps arrow'; exit 77")
  set_tests_properties(test_data PROPERTIES LABELS unit SKIP_RETURN_CODE 77)
  return()
endif()

# The tests skip what needs these, and say so.
file(GLOB duckdb CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/duckdb/bin/duckdb)
file(GLOB weed CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/seaweedfs/bin/weed)
list(TRANSFORM duckdb PREPEND COVEY_TEST_DUCKDB=)
list(TRANSFORM weed PREPEND COVEY_TEST_WEED=)
set(environment AWS_EC2_METADATA_DISABLED=true ${duckdb} ${weed})

file(GLOB sources CONFIGURE_DEPENDS csv_*.cpp io_*.cpp plan_*.cpp)
covey_add_test(test_data unit ${sources} ../cluster/process.cpp ENVIRONMENT ${environment})
target_link_libraries(test_data PRIVATE covey::data covey::train nlohmann_json::nlohmann_json)
set_target_properties(test_data PROPERTIES UNITY_BUILD_BATCH_SIZE 10)
# Copied, because a path in the compiler's options would defeat its cache.
file(COPY ../fuzz/corpus/csv samples DESTINATION ${PROJECT_BINARY_DIR}/corpus)

if(TARGET peerd AND TARGET dataset)
  add_executable(data_job programs/job.cpp)
  target_include_directories(data_job PRIVATE ..)
  target_link_libraries(data_job PRIVATE covey::data)
  covey_test_code(data_job OPTIMIZED)  # it generates gigabytes
  target_sources(test_data PRIVATE processes.cpp)
  add_dependencies(test_data data_job dataset peerd)
  if(TARGET batch_inference)
    add_dependencies(test_data batch_inference)
  endif()
endif()
