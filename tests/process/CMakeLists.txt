# programs/NAME.cpp is a program bin/process_NAME that the cases start.
file(GLOB sources CONFIGURE_DEPENDS *.cpp)
covey_add_test(test_process unit ${sources} ../cluster/process.cpp)
target_link_libraries(test_process PRIVATE covey::process)
set_property(TARGET test_process APPEND PROPERTY COMPILE_DEFINITIONS COVEY_TESTS_DIR="${PROJECT_SOURCE_DIR}/tests")

file(GLOB programs CONFIGURE_DEPENDS programs/*.cpp)
foreach(source IN LISTS programs)
  cmake_path(GET source STEM program)
  add_executable(process_${program} ${source})
  target_link_libraries(process_${program} PRIVATE covey::process)
  covey_test_code(process_${program})
  add_dependencies(test_process process_${program})
endforeach()
