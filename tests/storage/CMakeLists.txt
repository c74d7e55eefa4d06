add_executable(storage_writer programs/writer.cpp)
target_link_libraries(storage_writer PRIVATE covey::storage)
covey_test_code(storage_writer)

# The test that needs SeaweedFS is skipped without it.
file(GLOB weed CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/seaweedfs/bin/weed)
list(TRANSFORM weed PREPEND COVEY_TEST_WEED=)

covey_add_test(test_storage unit contract.cpp directory.cpp format.cpp handle.cpp ../cluster/process.cpp ENVIRONMENT ${weed})
target_link_libraries(test_storage PRIVATE covey::storage)
add_dependencies(test_storage storage_writer)
if(COVEY_HAVE_S3)
  target_sources(test_storage PRIVATE s3.cpp)
  target_compile_definitions(test_storage PRIVATE COVEY_TEST_S3)
endif()
# Copied, because a path in the compiler's options would defeat its cache.
file(COPY ../fuzz/corpus/blob samples DESTINATION ${PROJECT_BINARY_DIR}/corpus)
