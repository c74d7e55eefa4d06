add_executable(storage_writer programs/writer.cpp)
target_link_libraries(storage_writer PRIVATE covey::storage)
covey_test_code(storage_writer)

# The test that needs SeaweedFS is skipped without it.
file(GLOB weed CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/seaweedfs/bin/weed)
list(TRANSFORM weed PREPEND COVEY_TEST_WEED=)

covey_add_test(test_storage unit appending.cpp contract.cpp directory.cpp format.cpp handle.cpp profiles.cpp ../cluster/process.cpp
               ENVIRONMENT ${weed})
target_link_libraries(test_storage PRIVATE covey::storage)
add_dependencies(test_storage storage_writer)
if(COVEY_HAVE_S3)
  target_sources(test_storage PRIVATE s3.cpp)
  target_compile_definitions(test_storage PRIVATE COVEY_TEST_S3)
endif()
# Copied, because a path in the compiler's options would defeat its cache.
file(COPY ../fuzz/corpus/blob samples DESTINATION ${PROJECT_BINARY_DIR}/corpus)

# The same S3 settings in both libraries.
file(GLOB aws CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/build/tools/awscli/bin/aws)
function(covey_test_s3_settings library program)
  foreach(suite Settings Roles)
    string(TOLOWER s3.${library}.${suite} name)
    add_test(NAME ${name}
      COMMAND ${covey_isolated} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/s3_settings.py ${library} $<TARGET_FILE:${program}> ${suite})
    set_tests_properties(${name} PROPERTIES LABELS "cluster;test_${library}" SKIP_RETURN_CODE 77 TIMEOUT 400 ENVIRONMENT COVEY_TEST_AWS=${aws})
  endforeach()
endfunction()
find_package(Python3 QUIET COMPONENTS Interpreter)
if(Python3_FOUND AND COVEY_HAVE_S3)
  covey_test_s3_settings(storage storage_writer)
endif()
if(Python3_FOUND AND TARGET peerd AND TARGET dataset)
  covey_test_s3_settings(data dataset)
endif()
