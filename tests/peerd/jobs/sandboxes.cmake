# The bounds of sandboxes that need a cgroup, also inside a job. tests/process builds the program.
if(COVEY_SANITIZE STREQUAL "none")
  add_test(NAME guest.sandboxes COMMAND ${Python3_EXECUTABLE} -B ${here}/../guest/sandboxes.py sandboxes $<TARGET_FILE:process_owner>)
  set_tests_properties(guest.sandboxes PROPERTIES LABELS "guest;full" SKIP_RETURN_CODE 77 TIMEOUT 3600 ENVIRONMENT "${python_environment}")
endif()
