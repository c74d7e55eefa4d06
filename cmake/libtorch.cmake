# Defines covey::libtorch if libtorch is found. Also part of the installed package.
if(NOT COVEY_LIBTORCH)
  return()
endif()

# Finds libtorch in COVEY_TORCH_ROOT, where `tools/deps torch` puts it, or with find_package, and defines covey_deps::torch.
function(covey_find_torch)
  set(prefix ${COVEY_TORCH_ROOT})
  file(GLOB marker CONFIGURE_DEPENDS ${covey_include_dir}/../build/tools/torch/installed)  # so that the next build notices an installation
  if(NOT prefix AND marker)
    get_filename_component(prefix ${covey_include_dir}/../build/tools/torch ABSOLUTE)
  endif()
  if(NOT prefix)
    if(NOT TARGET torch)
      find_package(Torch 2 QUIET CONFIG)
    endif()
    if(TARGET torch)
      add_library(covey_deps::torch INTERFACE IMPORTED GLOBAL)
      target_link_libraries(covey_deps::torch INTERFACE torch)
    endif()
  elseif(EXISTS ${prefix}/lib/libtorch_cpu.so)
    add_library(covey_deps::torch INTERFACE IMPORTED GLOBAL)
    # The system's headers come first, and the run path selects the prefix's newer libstdc++ for the whole program.
    target_compile_options(covey_deps::torch INTERFACE -idirafter${prefix}/include -idirafter${prefix}/include/torch/csrc/api/include)
    # libtorch.so brings in the GPU back ends, which no symbol refers to.
    target_link_libraries(covey_deps::torch INTERFACE -Wl,--push-state,--no-as-needed,-ltorch,--pop-state -ltorch_cpu -lc10)
    target_link_options(covey_deps::torch INTERFACE -L${prefix}/lib LINKER:-rpath,${prefix}/lib LINKER:--allow-shlib-undefined)
  endif()
endfunction()

if(NOT TARGET covey_deps::torch)
  covey_find_torch()
endif()
if(NOT TARGET covey_deps::torch)
  covey_leave_out(COVEY_LIBTORCH covey::libtorch "libtorch 2; run `tools/deps torch` or set COVEY_TORCH_ROOT")
  return()
endif()
covey_add_library(libtorch libtorch/impl)
target_link_libraries(covey_libtorch PUBLIC covey::train covey_deps::torch)
# At -O2, GCC 12 does not vectorize the sums of all_reduce.
target_compile_options(covey_libtorch PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fvect-cost-model=dynamic>)
