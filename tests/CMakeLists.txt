# tests/<room>/*.cpp is one program, test_<room>; a file is picked up when it appears. tests/<room>/programs/<name>.cpp is a
# program bin/<room>_<name> that the tests of that room start. tests/compile and tests/consume have scripts of their own.

# What `tools/test --all` builds. Tests with the label `full` need covey_full_tests as well.
add_custom_target(covey_tests)
add_custom_target(covey_full_tests)
add_dependencies(covey_full_tests covey_tests)

# Every test that may listen has ${covey_isolated} in front of its command.
add_executable(isolate_test support/isolate_test.cpp)
target_compile_features(isolate_test PRIVATE cxx_std_20)
target_link_options(isolate_test PRIVATE LINKER:--as-needed)
if(COVEY_SANITIZE STREQUAL "none")
  covey_own_target(isolate_test)
endif()
add_dependencies(covey_tests isolate_test)
set(covey_isolated $<TARGET_FILE:isolate_test>)
set(covey_isolated ${covey_isolated} PARENT_SCOPE)

# Scripts run on the system's Python, for which tools/test installs their packages, unless -DPython3_EXECUTABLE names another. One from a
# version manager such as pyenv takes several times as long to start.
if(NOT Python3_EXECUTABLE)
  execute_process(COMMAND /usr/bin/python3 -c "import sys; sys.exit(sys.version_info < (3, 10))" RESULT_VARIABLE is_unsuitable)
  if(NOT is_unsuitable)
    set(Python3_EXECUTABLE /usr/bin/python3)
    set(Python3_EXECUTABLE /usr/bin/python3 PARENT_SCOPE)
  endif()
endif()

# covey_tests_download(test...): these tests need the machine's network.
function(covey_tests_download)
  set_property(TEST ${ARGN} APPEND PROPERTY ENVIRONMENT COVEY_TEST_SHARED_NETWORK=1)
endfunction()

add_library(covey_test_support OBJECT support/main.cpp support/skip.cpp support/bin_dir.cpp)
# Catch itself is compiled here, four times faster without optimization.
target_compile_options(covey_test_support PRIVATE -O0 -g0)
target_include_directories(covey_test_support PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(covey_test_support PUBLIC covey::asio Catch2::Catch2 INTERFACE covey::compiled)
target_compile_features(covey_test_support PUBLIC cxx_std_20)
if(Catch2_VERSION VERSION_GREATER_EQUAL 3)
  target_include_directories(covey_test_support PUBLIC support/catch3)
endif()
covey_own_target(covey_test_support)
add_dependencies(covey_test_support isolate_test)

set(covey_time_factor 1)
if(NOT COVEY_SANITIZE STREQUAL "none")
  set(covey_time_factor 3)
endif()
# Catch2's cases read the variable when they run. Scripts get their limits here, and tools/test configures before each run.
set(covey_script_time_factor ${covey_time_factor})
if(DEFINED ENV{COVEY_TEST_TIME_FACTOR})
  set(covey_script_time_factor $ENV{COVEY_TEST_TIME_FACTOR})
endif()

# Parsing covey.hpp is a quarter of the work for a test file, so unoptimized ones share a precompiled copy. The sanitizer builds have
# none, and so show that each file includes what it uses.
if(COVEY_SANITIZE STREQUAL "none" AND NOT COVEY_OPTIMIZE_TESTS)
  covey_share_precompiled(test_cases "$<$<CONFIG:Release>:-O0;-g0>")
  target_include_directories(covey_test_cases PRIVATE $<TARGET_PROPERTY:covey_test_support,INTERFACE_INCLUDE_DIRECTORIES>)
  target_precompile_headers(covey_test_cases PRIVATE <support/pch.hpp>)
endif()

# covey_test_code(name [OPTIMIZED] [PRECOMPILED programs|cases|none]): sets the options of test code. Compiling it takes longer than
# running it, so it is unoptimized, except where it counts allocations or explores a model. The library keeps the build's optimization.
function(covey_test_code name)
  cmake_parse_arguments(PARSE_ARGV 1 arg OPTIMIZED PRECOMPILED "")
  if(NOT arg_PRECOMPILED)
    set(arg_PRECOMPILED programs)
  endif()
  if(NOT COVEY_SANITIZE STREQUAL "none")
    set(options -O0)
  elseif(COVEY_OPTIMIZE_TESTS OR arg_OPTIMIZED OR name MATCHES "^(test_(task|sched|place)|.*_allocations)$")
    set(options "$<$<CONFIG:Release>:-O1;-g0>")
  else()
    set(options "$<$<CONFIG:Release>:-O0;-g0>")
    if(TARGET covey_test_cases AND NOT arg_PRECOMPILED STREQUAL "none")
      covey_precompile_headers(${name} REUSE_FROM covey_test_${arg_PRECOMPILED})
    endif()
  endif()
  target_compile_options(${name} PRIVATE "$<$<COMPILE_LANGUAGE:CXX>:${options}>")
  covey_own_target(${name})
endfunction()

# covey_prefer_code_of(name library): of an inline function that both have, the program gets the library's optimized copy instead of its
# own unoptimized one, which nearly halves the time of a simulation. mold takes the first copy, and reads an archive in any position.
function(covey_prefer_code_of name library)
  if(COVEY_USE_MOLD AND COVEY_SANITIZE STREQUAL "none")
    target_link_options(${name} PRIVATE $<TARGET_FILE:${library}>)
  endif()
endfunction()

# covey_add_test(name label sources... [ENVIRONMENT NAME=value...]): a Catch2 program whose cases are separate tests.
function(covey_add_test name label)
  cmake_parse_arguments(PARSE_ARGV 2 arg "" "" ENVIRONMENT)
  add_executable(${name} ${arg_UNPARSED_ARGUMENTS})
  add_dependencies(covey_tests ${name})
  target_link_libraries(${name} PRIVATE covey_test_support)
  covey_prefer_code_of(${name} covey_compiled)
  # Files that are compiled together share the work of instantiating templates. Those of wire/ and hosts/ reuse names.
  if(COVEY_UNITY AND NOT name MATCHES "^test_(wire|hosts)$")
    covey_test_code(${name} PRECOMPILED cases)
    set_target_properties(${name} PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 18)
    # GCC takes what a test file names for itself for something that other programs share, as it comes in by an include.
    target_compile_options(${name} PRIVATE $<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-subobject-linkage>)
  elseif(COVEY_UNITY AND TARGET covey_test_cases)
    covey_test_code(${name} PRECOMPILED cases)
  else()
    covey_test_code(${name} PRECOMPILED none)
    covey_precompile_headers(${name} PRIVATE "$<$<COMPILE_LANGUAGE:CXX>:<support/pch.hpp$<ANGLE-R>>")
  endif()

  # The share of a core that a case takes, in quarters, unless a tag says otherwise (support/register_cases.cmake).
  set(quarters 2)
  if(label STREQUAL "hosts")
    set(quarters 1)
  elseif(name MATCHES "^test_(sim|transfer)$")
    set(quarters 4)
  endif()
  set(script ${CMAKE_CURRENT_BINARY_DIR}/${name}_cases)
  file(GENERATE OUTPUT ${script}$<CONFIG>.cmake CONTENT "include(\"${PROJECT_SOURCE_DIR}/tests/support/register_cases.cmake\")
covey_register_cases(${name} \"$<TARGET_FILE:${name}>\" ${label} ${quarters} ${covey_time_factor} \"${arg_ENVIRONMENT}\")\n")
  set(config ${CMAKE_BUILD_TYPE})
  if(CMAKE_CONFIGURATION_TYPES)
    set(config "\${CTEST_CONFIGURATION_TYPE}")
  endif()
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${script}${config}.cmake)
endfunction()

# Starts the processes of a test.
add_library(covey_test_process OBJECT cluster/process.cpp)
target_link_libraries(covey_test_process PRIVATE covey_test_support)
covey_test_code(covey_test_process PRECOMPILED none)

file(GLOB covey_rooms CONFIGURE_DEPENDS LIST_DIRECTORIES ON RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *)
# The tests of components depend on what is installed, and have CMake files of their own.
set(covey_test_folders ${covey_component_modules} operator transfer)
list(REMOVE_ITEM covey_test_folders sim)
list(APPEND covey_test_folders simulate)
list(REMOVE_ITEM covey_rooms support compile consume previous ${covey_test_folders})
foreach(room IN LISTS covey_rooms)
  file(GLOB sources CONFIGURE_DEPENDS ${room}/*.cpp)
  if(NOT sources)
    continue()
  endif()
  if(room MATCHES "^(sim|cluster|hosts|fuzz)$")
    set(label ${room})
  else()
    set(label unit)
  endif()
  if(room STREQUAL "cluster")
    file(GLOB peerd_cases CONFIGURE_DEPENDS peerd/launch/*.cpp peerd/remote/*.cpp peerd/observe/*.cpp peerd/cli/*.cpp)
    list(APPEND sources ${peerd_cases})
    list(FILTER sources EXCLUDE REGEX "/cluster/process\\.cpp$")
    # They have a namespace agent, or peerd, which are a class and a function for the others.
    set_source_files_properties(cluster/broken_calls.cpp peerd/launch/crashes.cpp cluster/near.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  endif()
  covey_add_test(test_${room} ${label} ${sources})
  if(room STREQUAL "cluster")
    target_include_directories(test_cluster PRIVATE ${PROJECT_SOURCE_DIR}/tools)  # parts of peerd are tested by themselves
  endif()
  if(room MATCHES "^(cluster|hosts)$")
    target_link_libraries(test_${room} PRIVATE covey_test_process)
    get_property(covey_programs GLOBAL PROPERTY covey_programs)
    if(covey_programs)
      add_dependencies(test_${room} ${covey_programs})
    endif()
  endif()

  file(GLOB programs CONFIGURE_DEPENDS ${room}/programs/*.cpp)
  foreach(source IN LISTS programs)
    cmake_path(GET source STEM program)
    add_executable(${room}_${program} ${source})
    target_include_directories(${room}_${program} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
    target_link_libraries(${room}_${program} PRIVATE covey::compiled)
    covey_test_code(${room}_${program})
    add_dependencies(test_${room} ${room}_${program})
  endforeach()
endforeach()
add_dependencies(test_hosts cluster_agent)
add_test(NAME cluster.lost_host COMMAND ${covey_isolated} $<TARGET_FILE:cluster_lost_host>)
set_tests_properties(cluster.lost_host PROPERTIES LABELS "cluster;test_cluster" TIMEOUT 300 PROCESSORS 4)
if(TARGET peerd-run)
  # The suite `crowd` runs the same with 200 peers.
  add_dependencies(cluster_crowd peerd-run)
  add_test(NAME cluster.crowd
    COMMAND ${covey_isolated} bash ${CMAKE_CURRENT_SOURCE_DIR}/cluster/crowd.sh $<TARGET_FILE_DIR:cluster_crowd> 36 1 3)
  set_tests_properties(cluster.crowd PROPERTIES LABELS "cluster;test_cluster" TIMEOUT 400 RUN_SERIAL ON)
endif()
include(cluster/quick_examples.cmake)
# cluster_surroundings links to a library, of which bin/stale has another build.
add_library(cluster_price SHARED cluster/libraries/price.cpp)
add_library(cluster_stale_price SHARED cluster/libraries/price.cpp)
target_compile_definitions(cluster_stale_price PRIVATE COVEY_TEST_PRICE=7)
set_target_properties(cluster_stale_price PROPERTIES OUTPUT_NAME cluster_price LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin/stale)
target_link_libraries(cluster_surroundings PRIVATE cluster_price ${CMAKE_DL_LIBS})
target_link_options(cluster_surroundings PRIVATE LINKER:--enable-new-dtags)  # so that LD_LIBRARY_PATH comes first
add_dependencies(cluster_surroundings cluster_stale_price)
include(cluster/libraries/factor.cmake)
include(wire/libraries/libraries.cmake)
include(group/mpi/mpi.cmake)
include(serve/processes/processes.cmake)
include(peerd/peerd.cmake)
foreach(folder IN LISTS covey_test_folders)
  add_subdirectory(${folder})
endforeach()
include(interop/interop.cmake)
target_link_libraries(test_sim PRIVATE covey_sim_harness)
covey_prefer_code_of(test_sim covey_sim_harness)
covey_prefer_code_of(test_sim covey_sim)
# Not found by __FILE__, which compiler caches make relative.
set_source_files_properties(fuzz/corpora.cpp PROPERTIES COMPILE_DEFINITIONS COVEY_CORPUS_DIR="${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus")

# The two programs of cluster/mixed_builds.cpp once more, their own code by another compiler, where there is one.
if(COVEY_SANITIZE STREQUAL "none" AND TARGET cluster_older)
  include(other_compiler)
  covey_find_other_compiler(COVEY_OTHER_CXX)
  if(COVEY_OTHER_CXX)
    foreach(program older newer)
      set(object ${CMAKE_CURRENT_BINARY_DIR}/${program}_other.o)
      set(includes $<TARGET_PROPERTY:cluster_${program},INCLUDE_DIRECTORIES>)
      set(definitions $<TARGET_PROPERTY:cluster_${program},COMPILE_DEFINITIONS>)
      add_custom_command(OUTPUT ${object} DEPFILE ${object}.d DEPENDS cluster/programs/${program}.cpp VERBATIM COMMAND_EXPAND_LISTS
        COMMAND ${CMAKE_CXX_COMPILER_LAUNCHER} ${COVEY_OTHER_CXX} -std=c++20 -O0 -MD -MF ${object}.d -MT ${object}
          "$<$<BOOL:${includes}>:-I$<JOIN:${includes},;-I>>" "$<$<BOOL:${definitions}>:-D$<JOIN:${definitions},;-D>>"
          -c ${CMAKE_CURRENT_SOURCE_DIR}/cluster/programs/${program}.cpp -o ${object})
      add_executable(cluster_${program}_other ${object})
      set_target_properties(cluster_${program}_other PROPERTIES LINKER_LANGUAGE CXX)
      target_link_libraries(cluster_${program}_other PRIVATE covey::compiled)
      add_dependencies(test_cluster cluster_${program}_other)
    endforeach()
    cmake_path(GET COVEY_OTHER_CXX FILENAME other)
    set_source_files_properties(cluster/mixed_builds.cpp PROPERTIES COMPILE_DEFINITIONS COVEY_TEST_OTHER_COMPILER="${other}")
  endif()
endif()

# The optional header that needs hwloc is tested where that is installed.
find_path(COVEY_HWLOC_INCLUDE_DIR hwloc.h)
find_library(COVEY_HWLOC_LIBRARY hwloc)
mark_as_advanced(COVEY_HWLOC_INCLUDE_DIR COVEY_HWLOC_LIBRARY)
if(COVEY_HWLOC_INCLUDE_DIR AND COVEY_HWLOC_LIBRARY)
  target_compile_definitions(test_sched PRIVATE COVEY_HAVE_HWLOC=1)
  target_include_directories(test_sched SYSTEM PRIVATE ${COVEY_HWLOC_INCLUDE_DIR})
  target_link_libraries(test_sched PRIVATE ${COVEY_HWLOC_LIBRARY})
endif()

# Two files that include every public header in header-only mode, one of them from the last to the first, linked into one
# program: what is not inline there is defined twice and does not link.
file(GLOB_RECURSE covey_headers CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}/include ${PROJECT_SOURCE_DIR}/include/covey/*.hpp)
list(FILTER covey_headers EXCLUDE REGEX "/impl/|^covey/src\\.hpp$")
list(FILTER covey_headers EXCLUDE REGEX "^covey/wire/(eigen|protobuf|json|detail/json_layout)\\.hpp$")  # see wire/libraries
list(FILTER covey_headers EXCLUDE REGEX "/(senders|sender_operations|boost_asio|(held_)?mdspan|dlpack(_tensors)?|thrust|reflection)\\.hpp$")  # see interop/
list(FILTER covey_headers EXCLUDE REGEX "^covey/(http|app|data|storage|process|durable|train|libtorch|tune|rl|python)[/._]")  # see their folders and consume/
list(REMOVE_ITEM covey_headers covey/util/sqlite.hpp)  # needs SQLite; see tune/ and peerd/records
if(NOT COVEY_HWLOC_INCLUDE_DIR)
  list(FILTER covey_headers EXCLUDE REGEX "sched/topology\\.hpp$")
endif()
if(NOT COVEY_HAVE_CUDA)
  list(FILTER covey_headers EXCLUDE REGEX "covey/gpu/")
endif()
if(NOT COVEY_HAVE_NCCL)
  list(FILTER covey_headers EXCLUDE REGEX "covey/nccl/")
endif()
if(NOT COVEY_HAVE_FABRIC)
  list(FILTER covey_headers EXCLUDE REGEX "covey/fabric/")
endif()
list(TRANSFORM covey_headers REPLACE "(.+)" "#include <\\1>" OUTPUT_VARIABLE include_lines)
list(JOIN include_lines "\n" forwards)
list(REVERSE include_lines)
list(JOIN include_lines "\n" backwards)
file(CONFIGURE OUTPUT header_only/all_headers.hpp CONTENT "#pragma once\n${forwards}\n" @ONLY)
file(CONFIGURE OUTPUT header_only/all_headers_backwards.hpp CONTENT "#pragma once\n${backwards}\n" @ONLY)

# The longest compilation of all, and no more for a sanitizer to see than in the other tests.
if(COVEY_SANITIZE STREQUAL "none")
  add_executable(test_header_only support/header_only/one.cpp support/header_only/two.cpp $<TARGET_OBJECTS:covey_test_support>)
  target_include_directories(test_header_only PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/header_only ${CMAKE_CURRENT_SOURCE_DIR})
  if(Catch2_VERSION VERSION_GREATER_EQUAL 3)
    target_include_directories(test_header_only PRIVATE support/catch3)
  endif()
  target_link_libraries(test_header_only PRIVATE covey::header_only Catch2::Catch2)
  add_dependencies(covey_full_tests test_header_only)
  if(COVEY_HAVE_CUDA)
    target_include_directories(test_header_only SYSTEM PRIVATE ${CUDAToolkit_INCLUDE_DIRS})
    target_link_libraries(test_header_only PRIVATE ${CUDA_CUDART})
  endif()
  if(COVEY_HAVE_NCCL)
    target_include_directories(test_header_only SYSTEM PRIVATE ${COVEY_NCCL_INCLUDE_DIR})
    target_link_libraries(test_header_only PRIVATE ${COVEY_NCCL_LIBRARY})
  endif()
  if(COVEY_HAVE_FABRIC)
    target_include_directories(test_header_only SYSTEM PRIVATE ${COVEY_FABRIC_INCLUDE_DIR})
    target_link_libraries(test_header_only PRIVATE ${COVEY_FABRIC_LIBRARY})
  endif()
  covey_own_target(test_header_only)
  target_compile_options(test_header_only PRIVATE -O0)  # it is to link, not to be fast
  add_test(NAME test_header_only COMMAND test_header_only)
  set_tests_properties(test_header_only PROPERTIES LABELS "unit;full" TIMEOUT 120)
endif()

# What can be said about the sources without compiling them.
foreach(check order heavy loops)
  add_test(NAME sources.${check}
    COMMAND ${CMAKE_COMMAND} -DCHECK=${check} -P ${PROJECT_SOURCE_DIR}/cmake/check_sources.cmake)
  set_tests_properties(sources.${check} PROPERTIES LABELS unit TIMEOUT 60)
endforeach()
add_test(NAME sources.src_header COMMAND ${CMAKE_COMMAND} -DCHECK=ON -P ${PROJECT_SOURCE_DIR}/cmake/source_header.cmake)
set_tests_properties(sources.src_header PROPERTIES LABELS unit TIMEOUT 60)

# Programs that use Boost often make `asio` an alias, and Asio 1.38 can have an inline namespace. So covey.hpp declares nothing there.
file(CONFIGURE OUTPUT asio_alias.cpp CONTENT "namespace other {}\nnamespace asio = other;\n#include <covey/covey.hpp>
#if __has_include(<boost/url.hpp>)\n#include <covey/boost_asio.hpp>\n#endif\n")
add_library(asio_alias OBJECT EXCLUDE_FROM_ALL ${CMAKE_CURRENT_BINARY_DIR}/asio_alias.cpp)
target_link_libraries(asio_alias PRIVATE covey::compiled)
add_dependencies(covey_tests asio_alias)

find_package(Python3 3.10 QUIET COMPONENTS Interpreter)
if(Python3_FOUND)
  add_test(NAME sources.python_order COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/ci/test_python_order.py)
  set_tests_properties(sources.python_order PROPERTIES LABELS unit TIMEOUT 60)
  foreach(name suites differences)
    add_test(NAME ci.${name} COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/ci/test_${name}.py)
    set_tests_properties(ci.${name} PROPERTIES LABELS unit TIMEOUT 600)
  endforeach()
  if(COVEY_SANITIZE STREQUAL "none")
    add_test(NAME ci.package_order
      COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/ci/test_package_order.py ${CMAKE_COMMAND} ${CMAKE_CXX_COMPILER})
    set_tests_properties(ci.package_order PROPERTIES LABELS unit TIMEOUT 600 SKIP_RETURN_CODE 77)
    add_test(NAME cmake.on_demand COMMAND_EXPAND_LISTS COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/consume/on_demand.py
      ${CMAKE_COMMAND} ${CMAKE_CXX_COMPILER} ${CMAKE_NM} $<TARGET_OBJECTS:covey_runtime_objects>)
    set_tests_properties(cmake.on_demand PROPERTIES LABELS unit TIMEOUT 600)
  endif()
endif()

add_test(NAME deploy.launchers COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/deploy/launchers.sh)
set_tests_properties(deploy.launchers PROPERTIES LABELS unit TIMEOUT 60)

# Every public name has a comment. Once is enough, so not again with sanitizers.
if(COVEY_SANITIZE STREQUAL "none")
  add_test(NAME docs.reference
    COMMAND ${CMAKE_COMMAND} -DFOLDER=${CMAKE_CURRENT_BINARY_DIR}/reference -DVERSION=${PROJECT_VERSION} -DCHECK=ON
      -P ${PROJECT_SOURCE_DIR}/docs/site/doxygen/reference.cmake)
  set_tests_properties(docs.reference PROPERTIES LABELS docs TIMEOUT 240 SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()

add_subdirectory(previous)
if(COVEY_FUZZ)
  add_subdirectory(fuzz)
endif()
if(COVEY_BUILD_COMPILE_TESTS)
  add_subdirectory(compile)
  add_subdirectory(consume)
endif()
