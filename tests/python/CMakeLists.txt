# test_python builds the package into the virtual environment python/ of the build folder, and cases.py makes each pytest function a test.
# programs/NAME.cpp is a program bin/python_NAME that the tests start.
add_custom_target(test_python)
file(GLOB programs CONFIGURE_DEPENDS programs/*.cpp)
foreach(source IN LISTS programs)
  cmake_path(GET source STEM program)
  add_executable(python_${program} EXCLUDE_FROM_ALL ${source})
  target_link_libraries(python_${program} PRIVATE covey::python)
  covey_test_code(python_${program} PRECOMPILED none)
  add_dependencies(test_python python_${program})
endforeach()

set(tools ${PROJECT_SOURCE_DIR}/build/tools/python)
file(GLOB marker CONFIGURE_DEPENDS ${tools}/installed)  # so that the next build notices an installation
set(components Interpreter Development.Module)
if(NOT COVEY_SANITIZE STREQUAL "none")
  list(APPEND components Development.Embed)
endif()
set(obstacle "")
if(NOT TARGET peerd-run OR COVEY_BUILD_PYTHON)
  set(obstacle "they need COVEY_BUILD_TOOLS=ON and COVEY_BUILD_PYTHON=OFF")
elseif(NOT marker)
  set(obstacle "they need nanobind and pytest from PyPI, which tools/deps python installs")
else()
  set(Python_EXECUTABLE ${tools}/bin/python)
  find_package(Python 3.10 QUIET COMPONENTS ${components})
  if(NOT Python_FOUND)
    set(obstacle "they need Python 3.10 or later with its headers (Debian: python3-dev)")
  endif()
endif()
if(obstacle)
  message(STATUS "covey: the tests of the Python package are skipped, because ${obstacle}")
  add_test(NAME test_python COMMAND sh -c "echo 'SKIPPED: the tests of the Python package, because ${obstacle}'; exit 77")
  set_tests_properties(test_python PROPERTIES LABELS "cluster;test_python" SKIP_RETURN_CODE 77)
  return()
endif()

add_subdirectory(${PROJECT_SOURCE_DIR}/tools/python package EXCLUDE_FROM_ALL)  # which also leaves out its install rules
add_dependencies(test_python _native peerd-run)
add_dependencies(covey_tests test_python)

# The environment has links to the package's files, so an edit needs no build. Other packages come from tools/deps.
set(environment ${PROJECT_BINARY_DIR}/python)
set(site_packages lib/python${Python_VERSION_MAJOR}.${Python_VERSION_MINOR}/site-packages)
set(package ${environment}/${site_packages}/covey)
file(REAL_PATH ${Python_EXECUTABLE} base_interpreter)
cmake_path(GET base_interpreter PARENT_PATH home)
file(MAKE_DIRECTORY ${environment}/bin ${package})
file(CONFIGURE OUTPUT ${environment}/pyvenv.cfg CONTENT "home = ${home}\ninclude-system-site-packages = false\n")
file(CONFIGURE OUTPUT ${environment}/${site_packages}/tools.pth CONTENT "${tools}/${site_packages}\n")
file(GLOB files CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}/tools/python/covey ${PROJECT_SOURCE_DIR}/tools/python/covey/*)
list(REMOVE_ITEM files __pycache__)
foreach(file IN LISTS files)
  file(CREATE_LINK ${PROJECT_SOURCE_DIR}/tools/python/covey/${file} ${package}/${file} SYMBOLIC)
endforeach()
file(CREATE_LINK ${PROJECT_BINARY_DIR}/bin ${package}/bin SYMBOLIC)
set_target_properties(_native PROPERTIES LIBRARY_OUTPUT_DIRECTORY $<1:${package}>)

if(COVEY_SANITIZE STREQUAL "none")
  file(CREATE_LINK ${base_interpreter} ${environment}/bin/python SYMBOLIC)
  add_dependencies(test_python peerd peerd-sandbox)
else()
  add_executable(python_sanitized EXCLUDE_FROM_ALL sanitized_python.cpp)
  target_link_libraries(python_sanitized PRIVATE Python::Python)
  target_link_options(python_sanitized PRIVATE LINKER:--no-as-needed)  # the sanitizer looks for libstdc++'s functions when it starts
  set_target_properties(python_sanitized PROPERTIES OUTPUT_NAME python RUNTIME_OUTPUT_DIRECTORY $<1:${environment}/bin>)
  covey_own_target(python_sanitized)
  add_dependencies(test_python python_sanitized)
  target_compile_options(covey_python_core PRIVATE -O0)
  target_compile_options(_native PRIVATE -O0 -gline-tables-only)
endif()

# A script stands in for a Catch2 program, so that the cases are registered like all others.
set(program ${PROJECT_BINARY_DIR}/bin/test_python)
file(GENERATE OUTPUT ${program} CONTENT "#!/bin/sh
unset PYTHONPATH PYTHONHOME PYTHONOPTIMIZE PYTEST_ADDOPTS
export COVEY_TEST_BIN='${PROJECT_BINARY_DIR}/bin' COVEY_TEST_SANITIZER=${COVEY_SANITIZE}
exec '${environment}/bin/python' -B '${CMAKE_CURRENT_SOURCE_DIR}/cases.py' \"$@\"\n"
  FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE)
file(CONFIGURE OUTPUT cases.cmake CONTENT "include(\"${PROJECT_SOURCE_DIR}/tests/support/register_cases.cmake\")
covey_register_cases(test_python \"${program}\" cluster 2 ${covey_time_factor} \"\")\n")
set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${CMAKE_CURRENT_BINARY_DIR}/cases.cmake)
