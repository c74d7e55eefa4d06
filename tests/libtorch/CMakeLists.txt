if(NOT TARGET covey::libtorch)
  add_test(NAME test_libtorch COMMAND sh -c "echo 'SKIPPED: covey::libtorch needs tools/deps torch, and a build without sanitizers'; exit 77")
  set_tests_properties(test_libtorch PROPERTIES LABELS unit SKIP_RETURN_CODE 77)
  return()
endif()

covey_add_test(test_libtorch unit collectives.cpp data_parallel.cpp layers.cpp loops.cpp resuming.cpp safetensors.cpp sharding.cpp state.cpp
  tensors.cpp ties.cpp ../cluster/process.cpp ENVIRONMENT OMP_NUM_THREADS=1)
target_link_libraries(test_libtorch PRIVATE covey::libtorch)
file(COPY samples/ DESTINATION ${PROJECT_BINARY_DIR}/corpus/libtorch)
if(TARGET covey_fake_nccl)
  target_sources(test_libtorch PRIVATE nccl.cpp)
  target_link_libraries(test_libtorch PRIVATE covey_fake_nccl)
  # A program of its own, because the stand-in takes the place of libtorch's CUDA back end for the whole process.
  if(NOT TARGET torch_cuda AND NOT EXISTS "${COVEY_TORCH_ROOT}/lib/libtorch_cuda.so")
    set(stand_in gpu/stand_in_kernels.cpp gpu/stand_in_runtime.cpp)
    # The label and the dependency make it a part of `tools/test --only libtorch`.
    covey_add_test(test_libtorch_gpu test_libtorch gpu/observed.cpp gpu/training.cpp ${stand_in} ../cluster/process.cpp
      ENVIRONMENT OMP_NUM_THREADS=1)
    add_dependencies(test_libtorch test_libtorch_gpu)
    # libtorch's CHECK would replace Catch2's.
    set_source_files_properties(${stand_in} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    target_link_libraries(test_libtorch_gpu PRIVATE covey::libtorch covey_fake_nccl)
  endif()
endif()
if(TARGET peerd AND TARGET train_fashion_mnist)
  target_sources(test_libtorch PRIVATE examples.cpp)
  add_dependencies(test_libtorch peerd)
endif()
if(TARGET train_fashion_mnist)
  find_package(ZLIB REQUIRED)
  add_executable(finetune_resnet EXCLUDE_FROM_ALL programs/finetune_resnet.cpp)  # for resnet.py, in .ci/full
  target_link_libraries(finetune_resnet PRIVATE covey::compiled covey::libtorch ZLIB::ZLIB)
  covey_test_code(finetune_resnet)
endif()
