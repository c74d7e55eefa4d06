# Defines covey::process. Also part of the installed package.
covey_add_library(process process/impl process/impl/images process/impl/sandboxes)
# Control code, optimized for size and compile time.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_process.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp
  ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_sandboxes.cpp PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:-Os>)
