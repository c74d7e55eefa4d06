# Defines covey::process. Also part of the installed package.
covey_add_library(process process/impl process/impl/images process/impl/sandboxes)
# Control code, optimized for size and compile time.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_process.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp
  ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_sandboxes.cpp PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:-Os>)

# Without nlohmann::json, the base of an image can only be a root file system.
if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3.10 QUIET CONFIG)
endif()
if(TARGET nlohmann_json::nlohmann_json)
  set_property(SOURCE ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp APPEND PROPERTY COMPILE_DEFINITIONS COVEY_PROCESS_JSON)
  target_link_libraries(covey_process PRIVATE nlohmann_json::nlohmann_json)
endif()
# Lets peerd drop the functions that it does not use.
set_property(SOURCE ${CMAKE_CURRENT_BINARY_DIR}/covey_process_impl_images.cpp APPEND PROPERTY COMPILE_OPTIONS $<$<CONFIG:Release>:-ffunction-sections>)
