# The Python package: covey/ with the extension module of native/, and the launchers. pyproject.toml and tests/python build it.
find_package(Python 3.10 REQUIRED COMPONENTS Interpreter Development.Module)
execute_process(COMMAND ${Python_EXECUTABLE} -m nanobind --cmake_dir OUTPUT_VARIABLE nanobind_ROOT OUTPUT_STRIP_TRAILING_WHITESPACE)
find_package(nanobind CONFIG REQUIRED)

# The part without Python's headers, which is most of the work, is the same for every interpreter.
add_library(covey_python_core OBJECT
  native/actor_calls.cpp native/calls.cpp native/collectives.cpp native/ending.cpp native/ensembles.cpp native/foreign.cpp
  native/functions.cpp native/instance.cpp native/interpreter.cpp native/job.cpp native/peers.cpp native/pool.cpp native/results.cpp
  native/serving.cpp native/session.cpp native/submission.cpp)
target_link_libraries(covey_python_core PUBLIC covey::python)
target_include_directories(covey_python_core PUBLIC ${PROJECT_SOURCE_DIR}/tools)
covey_library_options(covey_python_core)
set_target_properties(covey_python_core PROPERTIES UNITY_BUILD ${COVEY_UNITY} UNITY_BUILD_BATCH_SIZE 0)

nanobind_add_module(_native NOMINSIZE NB_SUPPRESS_WARNINGS
  native/bind_calls.cpp native/bind_memory.cpp native/bind_sandboxes.cpp native/bind_session.cpp native/bind_worker.cpp native/module.cpp)
target_link_libraries(_native PRIVATE covey_python_core)
# The runtime keeps its thread-local state and function table in inline variables, so all its code must agree on their visibility.
set_target_properties(_native PROPERTIES CXX_VISIBILITY_PRESET default UNITY_BUILD ${COVEY_UNITY} UNITY_BUILD_BATCH_SIZE 0)
target_compile_options(_native PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-attributes>)  # its classes have members of nanobind's hidden ones
file(CONFIGURE OUTPUT exports.map CONTENT "{ global: PyInit__native; local: *; };\n")
target_link_options(_native PRIVATE LINKER:--version-script=${CMAKE_CURRENT_BINARY_DIR}/exports.map)
covey_own_target(_native)

add_custom_target(covey_python_package DEPENDS _native peerd peerd-run peerd-sandbox)
install(TARGETS _native LIBRARY DESTINATION covey COMPONENT python)
install(TARGETS peerd peerd-run peerd-sandbox RUNTIME DESTINATION covey/bin COMPONENT python)
if(TARGET covey_app)
  add_executable(covey-sidecar sidecar/durable.cpp sidecar/link.cpp sidecar/main.cpp sidecar/spawned.cpp)
  target_include_directories(covey-sidecar PRIVATE ${PROJECT_SOURCE_DIR}/tools)
  target_link_libraries(covey-sidecar PRIVATE covey::app)
  target_compile_options(covey-sidecar PRIVATE $<$<CONFIG:Release>:-Os> $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
  # Each deployment sends it.
  target_link_options(covey-sidecar PRIVATE "$<$<CONFIG:Release>:LINKER:--gc-sections,--strip-debug>")
  set_target_properties(covey-sidecar PROPERTIES UNITY_BUILD ${COVEY_UNITY} UNITY_BUILD_BATCH_SIZE 0)
  covey_own_target(covey-sidecar)
  add_dependencies(covey_python_package covey-sidecar)
  install(TARGETS covey-sidecar RUNTIME DESTINATION covey/bin COMPONENT python)
else()
  message(STATUS "covey: the Python package has neither apps nor covey.durable, because they need covey::http")
endif()
if(TARGET covey-tune)
  add_dependencies(covey_python_package covey-tune)
  install(TARGETS covey-tune RUNTIME DESTINATION covey/bin COMPONENT python)
endif()
install(DIRECTORY covey DESTINATION . COMPONENT python FILES_MATCHING PATTERN *.py PATTERN *.pyi PATTERN py.typed PATTERN __pycache__ EXCLUDE)
install(FILES _covey_peerd.py DESTINATION . COMPONENT python)
