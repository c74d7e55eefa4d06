# The quick tests, which tools/test runs without arguments: the runtime, peerd, the Python package and the main path of each library.
# Their build takes longer than their run, so prefer a case of a program that is listed already.
add_custom_target(covey_quick_tests)

# covey_quick(TARGET PATTERN...): if the target exists, builds it and runs the tests whose names begin with a pattern.
# tools/test joins all patterns into one regular expression, in which CMake allows few groups, so use none.
function(covey_quick target)
  if(TARGET ${target})
    add_dependencies(covey_quick_tests ${target})
    list(TRANSFORM ARGN PREPEND ^ OUTPUT_VARIABLE patterns)
    set_property(TARGET covey_quick_tests APPEND PROPERTY PATTERNS ${patterns})
  endif()
endfunction()

# ---- The runtime, in one process and in several

foreach(module core util call object actor peer serve)
  covey_quick(test_${module} "test_${module}: ")
endforeach()
covey_quick(cluster_lost_host cluster.lost_host$)
foreach(name hello counter failures)
  covey_quick(${name} example.${name}$)
endforeach()
foreach(name tasks calls dataflow pipelines state crashes gpu datasets)
  covey_quick(docs_${name} docs.${name}$)
endforeach()
covey_quick(simulated_counter simulate.counter$)

# ---- Libraries

foreach(module http storage process durable train rl)
  covey_quick(test_${module} "test_${module}: ")
endforeach()
covey_quick(test_tune "test_tune: tune_hartmann" "test_tune: with workers that crash" "test_tune: PBT gives" "test_tune: the frozen study")
covey_quick(test_app app_calls.types$ app_calls.kills$)

# ---- peerd

covey_quick(test_commands usage.help$ program_calls.names$)
covey_quick(test_launch launch.runs$ launch.options$)
covey_quick(test_relay relay.framing$ relay.headers$ relay.balance$ relay.retries$ relay.credentials$ relay.short_token$ relay.public$
  relay.smuggling$ browsers.login$)
if(TARGET test_jobs)
  covey_quick(test_jobs "test_jobs: one daemon runs" "test_jobs: a submitted job restarts" "test_jobs: a queued job and its program outlive"
    "test_jobs: any daemon lists" arrays.tasks$)
  covey_quick(test_manage manage.files$ manage.jobs$ manage.apps$ manage.schedules$ volumes.versions$ volumes.writers$ handover.writer$)
  covey_quick(peerd gateway.token$ gateway.tls$ gateway.scale$ setup.invitations$ owners.names$)
endif()

# ---- Python

if(TARGET _native)
  foreach(file tasks actors objects cpp joblib)
    covey_quick(test_python "test_python: test_${file}.py")
  endforeach()
  if(COVEY_SANITIZE STREQUAL "none")
    covey_quick(test_python "test_python: test_apps_run.py")
  endif()
endif()

file(GENERATE OUTPUT ${PROJECT_BINARY_DIR}/quick-tests CONTENT "$<JOIN:$<TARGET_PROPERTY:covey_quick_tests,PATTERNS>,\n>\n")
