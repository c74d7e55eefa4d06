# Defines covey::durable. Also part of the installed package.
covey_add_library(durable durable/impl durable/impl/stored)
# peerd links a part of the second folder.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_durable_impl_stored.cpp PROPERTIES
  COMPILE_OPTIONS "$<$<CONFIG:Release>:-O2;-ffunction-sections>")
target_link_libraries(covey_durable PUBLIC covey::storage)
