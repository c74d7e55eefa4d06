# Shared clusters: invitations, owners, arrays and the table of rights.
if(NOT TARGET durable_job OR NOT TARGET hello)
  return()
endif()
add_executable(rights_probe ${here}/access/programs/rights_probe.cpp)
target_link_libraries(rights_probe PRIVATE covey::durable)
foreach(folder IN LISTS job_folders ITEMS relay apps attach storage access observe)
  target_link_libraries(rights_probe PRIVATE peerd_${folder})
endforeach()
covey_test_code(rights_probe)
target_compile_options(rights_probe PRIVATE -O0)  # most of its time would go into the optimization of calls that run once

add_custom_target(test_access)
add_dependencies(test_access peerd rights_probe durable_job hello)
add_dependencies(covey_tests test_access)
covey_add_peerd_script(setup access/setup.py test_access manual invitations removal restart rotation)
set_tests_properties(setup.manual PROPERTIES LABELS "hosts;test_access")
covey_add_peerd_script(owners access/owners.py test_access names sharing isolation without_root image writable_share unsafe_shares
                       unable_host quotas wrong_secrets_key)
covey_add_peerd_script(rights access/rights.py test_access commands functions routes)
covey_add_peerd_script(arrays jobs/arrays.py test_jobs tasks failures order lost_leader fair_turn)
covey_add_peerd_script(tasks jobs/tasks.py test_jobs folders folders_of_user folders_in_image chains leftovers after_each warnings
  demand orphans resuming reruns child_volumes image_results)
covey_add_peerd_script(job_rules jobs/rules.py test_jobs private_folder results task_results expiry moved_results journal absent_log secrets
  repetition used_id sent_files kept_options exact_command failure_limit paused_schedule drain two_drains restored_access audit)
covey_add_peerd_script(schedules jobs/schedules.py test_jobs overlap refused)
covey_add_peerd_script(output jobs/output.py test_jobs exact slow_reader absent_reader array_log)
covey_add_peerd_script(recovery daemon/recovery.py test_access first_machine without_authority restore restored_schedule
  restored_people other_storage absent_daemons reports
                       early_commands)
covey_add_peerd_script(access access/formats.py test_access samples)
