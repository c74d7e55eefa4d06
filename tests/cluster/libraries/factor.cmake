# cluster_loaded_code links to a library with a versioned name, of which bin/without_id has a build without a build ID.
foreach(kind with without)
  add_library(cluster_factor_${kind}_id SHARED ${CMAKE_CURRENT_LIST_DIR}/factor.cpp)
  set_target_properties(cluster_factor_${kind}_id PROPERTIES
    OUTPUT_NAME cluster_factor SOVERSION 1 LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin/${kind}_id)
endforeach()
target_link_options(cluster_factor_with_id PRIVATE LINKER:--build-id=sha1)
target_link_options(cluster_factor_without_id PRIVATE LINKER:--build-id=none)
target_link_libraries(cluster_loaded_code PRIVATE cluster_factor_with_id ${CMAKE_DL_LIBS})
target_link_options(cluster_loaded_code PRIVATE LINKER:--enable-new-dtags)  # so that LD_LIBRARY_PATH comes first
add_dependencies(cluster_loaded_code cluster_factor_without_id)
