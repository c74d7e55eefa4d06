# The tests of tools/peerd, in the same folders. They link its objects. fixture.hpp and harness.py start real daemons.
# The other cases in launch/, remote/, observe/ and cli/ use the agents of tests/cluster, and so are part of test_cluster.
if(NOT TARGET peerd)
  return()
endif()
find_package(Python3 3.10 QUIET COMPONENTS Interpreter)
set(here ${CMAKE_CURRENT_LIST_DIR})

# covey_add_peerd_test(name label SOURCES glob... [FOLDERS folder_of_peerd...])
function(covey_add_peerd_test name label)
  cmake_parse_arguments(PARSE_ARGV 2 arg "" "" "SOURCES;FOLDERS")
  list(TRANSFORM arg_SOURCES PREPEND ${here}/)
  list(TRANSFORM arg_FOLDERS PREPEND peerd_)
  file(GLOB sources CONFIGURE_DEPENDS ${arg_SOURCES})
  covey_add_test(${name} ${label} ${sources})
  target_link_libraries(${name} PRIVATE covey_test_process ${arg_FOLDERS})
  target_compile_definitions(${name} PRIVATE COVEY_TESTS_DIR="${CMAKE_CURRENT_SOURCE_DIR}")
  if(NOT label STREQUAL "sim")
    add_dependencies(${name} peerd)
  endif()
endfunction()

function(covey_add_peerd_program name source user)
  add_executable(${name} ${here}/${source})
  target_link_libraries(${name} PRIVATE covey::compiled)
  covey_test_code(${name})
  add_dependencies(${user} ${name} peerd)
endfunction()

function(covey_skip_peerd_test name needs)
  add_test(NAME ${name} COMMAND sh -c "echo 'SKIPPED: it needs ${needs}'; exit 77")
  set_tests_properties(${name} PROPERTIES LABELS "cluster;${name}" SKIP_RETURN_CODE 77)
endfunction()

# ---- Bundles, schedules, secrets and apps

set(job_folders launch common bundles hosting remote records volumes jobs)
covey_add_peerd_test(test_apps cluster SOURCES apps/*.cpp bundles/*.cpp FOLDERS ${job_folders} relay apps)
target_link_libraries(test_apps PRIVATE httplib::httplib)

# apps_probe finds its library in "private libs" next to itself, through DT_RPATH with an absolute entry, as conda's programs do.
# Like them it has no build ID, so its shipped copy, whose run path peerd edits, must be recognized by its code.
add_library(apps_answer SHARED peerd/apps/probe/answer.cpp)
set_target_properties(apps_answer PROPERTIES LIBRARY_OUTPUT_DIRECTORY "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/private libs")
add_executable(apps_probe peerd/apps/probe/main.cpp)
set_target_properties(apps_probe PROPERTIES BUILD_WITH_INSTALL_RPATH ON INSTALL_RPATH "$ORIGIN/private libs;/nonexistent/lib")
target_link_options(apps_probe PRIVATE LINKER:--disable-new-dtags LINKER:--build-id=none)
target_link_libraries(apps_probe PRIVATE covey::compiled apps_answer)
covey_test_code(apps_probe)
add_dependencies(test_apps apps_probe peerd)

foreach(example serve_echo serve_onnx)
  if(TARGET ${example})
    add_dependencies(test_apps ${example})
  endif()
endforeach()
if(TARGET serve_onnx)
  target_compile_definitions(test_apps PRIVATE $<TARGET_PROPERTY:covey_deps::onnx,INTERFACE_COMPILE_DEFINITIONS>)
endif()

# ---- Submitted jobs. test_records and test_scheduler simulate; the others run real daemons.

covey_add_peerd_test(test_records sim SOURCES records/*.cpp FOLDERS records)
covey_add_peerd_test(test_scheduler sim SOURCES jobs/controller.cpp jobs/formats.cpp jobs/logs.cpp jobs/queue.cpp jobs/rank_spread.cpp
  jobs/scheduler.cpp jobs/sharing.cpp jobs/simulation.cpp attach/item_window.cpp FOLDERS ${job_folders})
covey_add_peerd_test(test_jobs cluster SOURCES jobs/commands.cpp jobs/scaling.cpp)
covey_add_peerd_program(scaling_job jobs/programs/scaling.cpp test_jobs)
if(TARGET nightly)
  covey_add_peerd_test(test_job_hosts hosts SOURCES jobs/hosts.cpp)
  target_sources(test_job_hosts PRIVATE hosts/network.cpp)
  add_dependencies(test_job_hosts nightly)
  set_source_files_properties(hosts/network.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)  # it has its own operator+
endif()

if(NOT Python3_FOUND)
  foreach(name test_launch test_observe test_commands test_autoscale)
    covey_skip_peerd_test(${name} "Python 3.10")
  endforeach()
  return()
endif()
set(python_environment PYTHONPATH=${here} COVEY_TEST_PEERD=$<TARGET_FILE:peerd>)

# The quarters of a core that a script takes. Its daemons mostly wait, but under a sanitizer they and each command need most of a core.
set(script_quarters 1)
if(NOT COVEY_SANITIZE STREQUAL "none")
  set(script_quarters 2)
endif()

# covey_add_peerd_script(prefix script label case...): the tests prefix.case, each of which runs the Python script with that argument.
function(covey_add_peerd_script prefix script label)
  math(EXPR seconds "400 * ${covey_script_time_factor}")
  foreach(case IN LISTS ARGN)
    add_test(NAME ${prefix}.${case} COMMAND ${covey_isolated} ${Python3_EXECUTABLE} -B ${here}/${script} ${case})
    set_tests_properties(${prefix}.${case} PROPERTIES LABELS "cluster;${label}" SKIP_RETURN_CODE 77 TIMEOUT ${seconds}
      PROCESSORS ${script_quarters} ENVIRONMENT "${python_environment}")
  endforeach()
endfunction()

file(GLOB folder_tests CONFIGURE_DEPENDS ${here}/*/*.cmake)
list(REVERSE folder_tests)  # access/ uses the programs of the others
foreach(file IN LISTS folder_tests)
  include(${file})
endforeach()

# ---- test_launch: how the processes of runs, jobs and apps end, and peerd-run.

if(TARGET hello)
  add_custom_target(test_launch)
  add_dependencies(test_launch peerd peerd-run hello)
  add_dependencies(covey_tests test_launch)
  foreach(case runs jobs apps init options closed_output unreachable)
    add_test(NAME launch.${case}
      COMMAND ${covey_isolated} ${Python3_EXECUTABLE} -B ${here}/launch/processes.py ${case} $<TARGET_FILE:peerd-run> $<TARGET_FILE:hello>)
    set_tests_properties(launch.${case} PROPERTIES LABELS "cluster;test_launch" SKIP_RETURN_CODE 77 TIMEOUT 600
      PROCESSORS ${script_quarters} ENVIRONMENT "${python_environment}")
  endforeach()
endif()

# ---- The relay of apps, as clients and programs see it.

covey_add_peerd_script(relay apps/relay.py test_apps disconnects drain timeout)

# ---- test_commands: --help and completion (cli/usage.cmake), and the names by which peerd calls stored programs.

add_custom_target(test_commands)
add_dependencies(test_commands peerd)
add_dependencies(covey_tests test_commands)
covey_add_peerd_script(program_calls observe/program_calls.py test_commands names)

# ---- test_observe: real jobs as `peerd top`, `why`, `trace`, /metrics and the dashboard in Chromium show them, and peerd's footprint.

add_custom_target(test_observe)
covey_add_peerd_program(observe_job observe/programs/job.cpp test_observe)
add_dependencies(test_observe peerd-run)
add_dependencies(covey_tests test_observe)
set(service "")
if(TARGET serve_echo)
  set(service $<TARGET_FILE:serve_echo>)
  add_dependencies(test_observe serve_echo)
endif()

# A script stands in for a Catch2 program, so that the cases are registered like all others.
set(program $<TARGET_FILE_DIR:observe_job>/test_observe)
file(GENERATE OUTPUT ${program} CONTENT "#!/bin/sh
export COVEY_TEST_PEERD='$<TARGET_FILE:peerd>' COVEY_TEST_JOB='$<TARGET_FILE:observe_job>' COVEY_TEST_SERVICE='${service}'
export PYTHONPATH='${here}'
export COVEY_TEST_IS_RELEASE=$<AND:$<CONFIG:Release>,$<STREQUAL:${COVEY_SANITIZE},none>>
exec '${Python3_EXECUTABLE}' -B '${here}/observe/main.py' \"$@\"\n"
  FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE)
set(script ${CMAKE_CURRENT_BINARY_DIR}/test_observe_cases)
file(GENERATE OUTPUT ${script}$<CONFIG>.cmake CONTENT "include(\"${PROJECT_SOURCE_DIR}/tests/support/register_cases.cmake\")
covey_register_cases(test_observe \"${program}\" cluster ${script_quarters} ${covey_time_factor} \"\")\n")
set(config ${CMAKE_BUILD_TYPE})
if(CMAKE_CONFIGURATION_TYPES)
  set(config "\${CTEST_CONFIGURATION_TYPE}")
endif()
set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${script}${config}.cmake)

# ---- test_autoscale simulates the scheduler and the scaling policy. The tests autoscale.* run real daemons and nodes.

covey_add_peerd_test(test_autoscale sim SOURCES autoscale/*.cpp FOLDERS ${job_folders} relay apps autoscale)
covey_add_peerd_program(autoscale_burst autoscale/programs/burst.cpp test_autoscale)
set(cases local app queued daemons drained launcher kubernetes misuse)
if(COVEY_SANITIZE STREQUAL "none")
  list(APPEND cases slurm)
endif()
foreach(case IN LISTS cases)
  add_test(NAME autoscale.${case}
    COMMAND ${covey_isolated} ${Python3_EXECUTABLE} -B ${here}/autoscale/processes.py ${case} $<TARGET_FILE:autoscale_burst>)
  set_tests_properties(autoscale.${case} PROPERTIES LABELS "cluster;test_autoscale" SKIP_RETURN_CODE 77 TIMEOUT 900
    PROCESSORS ${script_quarters} ENVIRONMENT "${python_environment}")
endforeach()

if(COVEY_SANITIZE STREQUAL "none")
  set_tests_properties(autoscale.slurm PROPERTIES LABELS "hosts;full")
  add_test(NAME autoscale.day_with_1000_nodes COMMAND test_autoscale "a day of jobs*")
  set_tests_properties(autoscale.day_with_1000_nodes PROPERTIES LABELS "sim;full" ENVIRONMENT COVEY_AUTOSCALE_NODES=1000 TIMEOUT 3600)
endif()
