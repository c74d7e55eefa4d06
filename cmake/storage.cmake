# Defines covey::storage, and sets COVEY_HAVE_S3. Also part of the installed package.
set(COVEY_S3 AUTO CACHE STRING "S3 in covey::storage, which needs libcurl and expat: ON, OFF, or AUTO for where those are found")
set_property(CACHE COVEY_S3 PROPERTY STRINGS AUTO ON OFF)

set(COVEY_HAVE_S3 FALSE)
if(COVEY_S3)
  find_package(CURL 7.88 QUIET)
  find_package(EXPAT QUIET)
  if(TARGET CURL::libcurl AND TARGET EXPAT::EXPAT)
    set(COVEY_HAVE_S3 TRUE)
  else()
    covey_leave_out(COVEY_S3 "S3 in covey::storage" "libcurl 7.88 and expat (Debian: libcurl4-openssl-dev libexpat1-dev)")
  endif()
endif()

set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_storage_impl_aws.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_storage_impl_s3.cpp
  PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:$<IF:$<CXX_COMPILER_ID:Clang>,-Oz,-Os>>)
if(NOT COVEY_HAVE_S3)
  covey_add_library(storage storage/impl storage/impl/aws)
  return()
endif()
covey_add_library(storage storage/impl storage/impl/aws storage/impl/s3)
target_compile_definitions(covey_storage PRIVATE COVEY_STORAGE_S3)
# Both libraries are loaded at run time, so only their headers are used here.
target_include_directories(covey_storage SYSTEM PRIVATE $<TARGET_PROPERTY:CURL::libcurl,INTERFACE_INCLUDE_DIRECTORIES>
  $<TARGET_PROPERTY:EXPAT::EXPAT,INTERFACE_INCLUDE_DIRECTORIES>)
target_link_libraries(covey_storage PRIVATE ${CMAKE_DL_LIBS})
