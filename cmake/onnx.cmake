# Defines covey_deps::onnx if `tools/deps onnx` has run. Its users get the trained model's folder as MAGIKA_FOLDER.
include(optional_dependency)
covey_optional_dependency(onnx FOR "the ONNX model of the examples" LIBRARIES onnxruntime
  INCLUDES include/onnxruntime include/onnxruntime/core/session)
if(TARGET covey_deps::onnx)
  file(GLOB_RECURSE covey_models ${PROJECT_SOURCE_DIR}/build/tools/magika/*/model.onnx)
  list(POP_BACK covey_models covey_model)
  get_filename_component(covey_model_folder "${covey_model}" DIRECTORY)
  target_compile_definitions(covey_deps::onnx INTERFACE MAGIKA_FOLDER="${covey_model_folder}")
endif()
