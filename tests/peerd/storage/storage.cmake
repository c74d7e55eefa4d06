# test_manage: volumes, journals, queues and manual runs of schedules on real daemons, and how the dashboard shows them.
add_custom_target(test_manage)
add_dependencies(covey_tests test_manage)
covey_add_peerd_program(durable_job storage/programs/durable_job.cpp test_manage)
target_link_libraries(durable_job PRIVATE covey::durable)

set(cases files jobs apps absolute snapshots default_storage records lost_host s3 roles journals schedules dashboard large)
covey_add_peerd_script(manage storage/manage.py test_manage ${cases})
list(TRANSFORM cases PREPEND manage.)
set(volume_cases versions builds sharing open_files busy_folders writers outputs samples)
covey_add_peerd_script(volumes storage/volumes.py test_manage ${volume_cases})
covey_add_peerd_script(disk storage/disk.py test_manage directory s3)
list(TRANSFORM volume_cases PREPEND volumes.)
list(APPEND cases ${volume_cases} disk.directory disk.s3)
set_property(TEST ${cases} APPEND PROPERTY ENVIRONMENT PYTHONPATH=${here}:${here}/observe COVEY_TEST_JOB=$<TARGET_FILE:durable_job>
  COVEY_TEST_WEED=$<$<BOOL:${COVEY_HAVE_S3}>:${PROJECT_SOURCE_DIR}/build/tools/seaweedfs/bin/weed>)
set_tests_properties(manage.large PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
