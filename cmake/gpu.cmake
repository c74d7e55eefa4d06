# Defines covey::gpu, which needs the CUDA Toolkit, and sets COVEY_HAVE_CUDA. Also part of the installed package, where the user's build
# compiles it, so that covey itself can be installed without CUDA.
set(COVEY_HAVE_CUDA FALSE)
if(COVEY_CUDA)
  find_package(CUDAToolkit QUIET)
  if(CUDAToolkit_FOUND AND CUDAToolkit_VERSION VERSION_GREATER_EQUAL 12 AND CUDA_CUDART)
    set(COVEY_HAVE_CUDA TRUE)
  elseif(NOT COVEY_CUDA STREQUAL "AUTO")
    message(FATAL_ERROR "COVEY_CUDA is ON, and no CUDA Toolkit of 12.0 or later is found; set CUDAToolkit_ROOT to where it is")
  endif()
endif()
if(NOT COVEY_HAVE_CUDA)
  return()
endif()

covey_add_library(gpu gpu/impl)
target_include_directories(covey_gpu SYSTEM PUBLIC ${CUDAToolkit_INCLUDE_DIRS})
target_link_libraries(covey_gpu PUBLIC ${CUDA_CUDART})
