# Attached jobs, `peerd exec` and `peerd forward`.
if(NOT TARGET hello)
  return()
endif()
add_custom_target(test_attach)
add_dependencies(test_attach peerd hello observe_job)
add_dependencies(covey_tests test_attach)
covey_add_peerd_script(attached attach/jobs.py test_attach main endings ranks input terminal loans logins key_logins steps options
  sleep laptop abandoned)
set_tests_properties(attached.laptop PROPERTIES LABELS "hosts;test_attach")
covey_add_peerd_script(exec attach/commands.py test_attach of_user without_root in_image terminal rebooted ports)
