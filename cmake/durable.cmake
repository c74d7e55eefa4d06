# Defines covey::durable. Also part of the installed package.
covey_add_library(durable durable/impl durable/impl/stored durable/impl/volumes durable/impl/teams)
# peerd links a part of the second folder, and the third. That mostly waits for I/O, so it is optimized for size.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_durable_impl_stored.cpp PROPERTIES
  COMPILE_OPTIONS "$<$<CONFIG:Release>:-O2;-ffunction-sections>")
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_durable_impl_volumes.cpp PROPERTIES
  COMPILE_OPTIONS "$<$<CONFIG:Release>:$<IF:$<CXX_COMPILER_ID:Clang>,-Oz,-Os>;-ffunction-sections>")
target_link_libraries(covey_durable PUBLIC covey::storage)
