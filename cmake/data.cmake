# Defines covey::data, which needs Apache Arrow, CRoaring and nlohmann::json, and sets COVEY_HAVE_DATA. Also part of the installed package.
# `covey_include_dir` is the folder with covey's headers.
set(COVEY_HAVE_DATA FALSE)
if(NOT COVEY_DATA)
  return()
endif()

# Finds Arrow and CRoaring in COVEY_ARROW_ROOT, where `tools/deps arrow` puts them, or in the usual places, and defines covey_deps::arrow.
function(covey_find_arrow)
  set(prefix ${COVEY_ARROW_ROOT})
  file(GLOB marker CONFIGURE_DEPENDS ${covey_include_dir}/../build/tools/arrow/installed)  # so that the next build notices an installation
  if(NOT prefix AND marker)
    get_filename_component(prefix ${covey_include_dir}/../build/tools/arrow ABSOLUTE)
  endif()
  if(prefix)  # an earlier configuration may have found another Arrow
    foreach(package Arrow ArrowAcero ArrowCompute ArrowDataset Parquet roaring)
      unset(${package}_DIR CACHE)
    endforeach()
  endif()
  # Only within this function, because a conda prefix also has its own OpenSSL and nlohmann::json.
  list(PREPEND CMAKE_PREFIX_PATH ${prefix})
  find_package(ArrowDataset QUIET CONFIG)
  find_package(roaring QUIET CONFIG)
  if(NOT TARGET ArrowDataset::arrow_dataset_shared OR ArrowDataset_VERSION VERSION_LESS 25
     OR NOT TARGET roaring::roaring OR roaring_VERSION VERSION_LESS 4)
    return()
  endif()

  add_library(covey_deps::arrow INTERFACE IMPORTED GLOBAL)
  # The references to CRoaring are weak, and so would neither keep a shared library nor take anything from a static one.
  if(NOT prefix)
    target_link_libraries(covey_deps::arrow INTERFACE ArrowDataset::arrow_dataset_shared
                          -Wl,--push-state,--no-as-needed,-u,roaring64_bitmap_free roaring::roaring -Wl,--pop-state)
    return()
  endif()
  set(covey_arrow_prefix ${prefix} PARENT_SCOPE)
  # The system's headers come first, and the run path selects the prefix's newer libstdc++ and OpenSSL for the whole program.
  target_compile_options(covey_deps::arrow INTERFACE -idirafter${prefix}/include)
  target_link_libraries(covey_deps::arrow INTERFACE -larrow_dataset -larrow_acero -lparquet -larrow_compute -larrow
                        -Wl,--push-state,--no-as-needed,-lroaring,--pop-state)
  target_link_options(covey_deps::arrow INTERFACE -L${prefix}/lib LINKER:-rpath,${prefix}/lib LINKER:--allow-shlib-undefined)
endfunction()

if(NOT TARGET covey_deps::arrow)
  covey_find_arrow()
endif()
if(NOT TARGET nlohmann_json::nlohmann_json)
  find_package(nlohmann_json 3.10 QUIET CONFIG)
endif()
if(NOT TARGET covey_deps::arrow OR NOT TARGET nlohmann_json::nlohmann_json)
  covey_leave_out(COVEY_DATA covey::data "Apache Arrow 25, CRoaring 4 and nlohmann::json 3.10, or later; run `tools/deps arrow` or set COVEY_ARROW_ROOT")
  return()
endif()
set(COVEY_HAVE_DATA TRUE)

covey_add_library(data data/impl data/impl/compute data/impl/io data/impl/csv)
target_link_libraries(covey_data PUBLIC covey_deps::arrow PRIVATE covey::storage nlohmann_json::nlohmann_json)
# At -O2, GCC otherwise vectorizes only the simplest loops over a column.
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/covey_data_impl_compute.cpp ${CMAKE_CURRENT_BINARY_DIR}/covey_data_impl_io.cpp
  PROPERTIES COMPILE_OPTIONS $<$<CXX_COMPILER_ID:GNU>:-fvect-cost-model=dynamic>)

find_package(LibArchive QUIET)
if(TARGET LibArchive::LibArchive)
  set_property(SOURCE ${CMAKE_CURRENT_BINARY_DIR}/covey_data_impl_io.cpp APPEND PROPERTY COMPILE_DEFINITIONS COVEY_DATA_TAR)
  target_link_libraries(covey_data PRIVATE LibArchive::LibArchive)
else()
  message(STATUS "covey: data::read_tar is left out, because it needs libarchive (Debian: libarchive-dev)")
endif()

find_package(JPEG QUIET)
find_package(PNG QUIET)
find_path(COVEY_ZIMG_INCLUDE_DIR zimg.h)
find_library(COVEY_ZIMG_LIBRARY zimg)
if(TARGET JPEG::JPEG AND TARGET PNG::PNG AND COVEY_ZIMG_INCLUDE_DIR AND COVEY_ZIMG_LIBRARY)
  covey_add_library(data_images data/impl/images)
  target_include_directories(covey_data_images SYSTEM PRIVATE ${COVEY_ZIMG_INCLUDE_DIR})
  target_link_libraries(covey_data_images PUBLIC covey::data PRIVATE JPEG::JPEG PNG::PNG ${COVEY_ZIMG_LIBRARY})
else()
  message(STATUS "covey: covey::data_images is left out, because it needs libjpeg, libpng and zimg (Debian: libjpeg-dev libpng-dev libzimg-dev)")
endif()
