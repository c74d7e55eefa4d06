# Defines covey::data, which needs Apache Arrow and nlohmann::json, and sets COVEY_HAVE_DATA. Also part of the installed package.
# `covey_include_dir` is the folder with covey's headers.
set(COVEY_HAVE_DATA FALSE)
if(NOT COVEY_DATA)
  return()
endif()

# Finds Arrow in COVEY_ARROW_ROOT, where `tools/deps arrow` puts it, or in the usual places, and defines covey_deps::arrow.
function(covey_find_arrow)
  set(prefix ${COVEY_ARROW_ROOT})
  file(GLOB marker CONFIGURE_DEPENDS ${covey_include_dir}/../build/tools/arrow/installed)  # so that the next build notices an installation
  if(NOT prefix AND marker)
    get_filename_component(prefix ${covey_include_dir}/../build/tools/arrow ABSOLUTE)
  endif()
  # Only within this function, because a conda prefix also has its own OpenSSL and nlohmann::json.
  list(PREPEND CMAKE_PREFIX_PATH ${prefix})
  find_package(ArrowDataset QUIET CONFIG)
  if(NOT TARGET ArrowDataset::arrow_dataset_shared OR ArrowDataset_VERSION VERSION_LESS 25)
    return()
  endif()

  add_library(covey_deps::arrow INTERFACE IMPORTED GLOBAL)
  if(NOT prefix)
    target_link_libraries(covey_deps::arrow INTERFACE ArrowDataset::arrow_dataset_shared)
    return()
  endif()
  set(covey_arrow_prefix ${prefix} PARENT_SCOPE)
  # The system's headers come first, and the run path selects the prefix's newer libstdc++ and OpenSSL for the whole program.
  target_compile_options(covey_deps::arrow INTERFACE -idirafter${prefix}/include)
  target_link_libraries(covey_deps::arrow INTERFACE -larrow_dataset -larrow_acero -lparquet -larrow_compute -larrow)
  target_link_options(covey_deps::arrow INTERFACE -L${prefix}/lib LINKER:-rpath,${prefix}/lib LINKER:--allow-shlib-undefined)
endfunction()

if(NOT TARGET covey_deps::arrow)
  covey_find_arrow()
endif()
if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3.10 QUIET CONFIG)
endif()
if(NOT TARGET covey_deps::arrow OR NOT TARGET nlohmann_json::nlohmann_json)
  covey_leave_out(COVEY_DATA covey::data "Apache Arrow 25 and nlohmann::json 3.10, or later; run `tools/deps arrow` or set COVEY_ARROW_ROOT")
  return()
endif()
set(COVEY_HAVE_DATA TRUE)

covey_add_library(data data/impl data/impl/compute data/impl/io data/impl/csv)
target_link_libraries(covey_data PUBLIC covey_deps::arrow PRIVATE covey::storage nlohmann_json::nlohmann_json)
