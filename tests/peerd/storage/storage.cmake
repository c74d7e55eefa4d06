# test_manage: volumes, journals, queues and manual runs of schedules on real daemons, and how the dashboard shows them.
add_custom_target(test_manage)
add_dependencies(covey_tests test_manage)
covey_add_peerd_program(durable_job storage/programs/durable_job.cpp test_manage)
target_link_libraries(durable_job PRIVATE covey::durable)

covey_add_peerd_test(test_volume_rules sim SOURCES storage/volume_model.cpp storage/file_edits.cpp FOLDERS ${job_folders})
target_link_libraries(test_volume_rules PRIVATE covey::durable)

set(cases files jobs apps absolute snapshots default_storage records lost_host s3 roles journals schedules dashboard large)
covey_add_peerd_script(manage storage/manage.py test_manage ${cases})
list(TRANSFORM cases PREPEND manage.)
set(volume_cases versions builds sharing open_files busy_folders writers outputs mounts samples)
covey_add_peerd_script(volumes storage/volumes.py test_manage ${volume_cases})
covey_add_peerd_script(disk storage/disk.py test_manage directory s3)
set(moments_cases programs programs_unprivileged mappings signals confined paused_ranks failures)
set(handover_cases writer cut_off cut_off_at_first given_up_replica lost_batch lost_batch_of_killed_daemon)
set(space_cases too_large records output culprit image memory full_storage)
set(reloads_cases in_place open_file)
set(state_cases idle restore uploads retention killed together path stream pauses samples)
set(turns_cases one_folder waits drain shared read_only exclusive upload upload_across_folders running_writer unreadable
  returning_daemon other_owner outage)
set(blends_cases journals versions outputs mapped links upkeep)
set(histories_cases seeds unprivileged)
foreach(script moments handover space reloads state turns blends histories)
  covey_add_peerd_script(${script} storage/${script}.py test_manage ${${script}_cases})
  list(TRANSFORM ${script}_cases PREPEND ${script}.)
  list(APPEND cases ${${script}_cases})
endforeach()
list(TRANSFORM volume_cases PREPEND volumes.)
list(APPEND cases ${volume_cases} disk.directory disk.s3)
set_property(TEST ${cases} APPEND PROPERTY ENVIRONMENT PYTHONPATH=${here}:${here}/observe COVEY_TEST_JOB=$<TARGET_FILE:durable_job>
  COVEY_TEST_WEED=$<$<BOOL:${COVEY_HAVE_S3}>:${PROJECT_SOURCE_DIR}/build/tools/seaweedfs/bin/weed>)
set_tests_properties(moments.programs moments.programs_unprivileged PROPERTIES TIMEOUT 3600)  # for COVEY_TEST_COMMITS
set_tests_properties(histories.seeds histories.unprivileged PROPERTIES TIMEOUT 3600)  # for COVEY_TEST_SEEDS
set_tests_properties(manage.large PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
