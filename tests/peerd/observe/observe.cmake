# Further programs of test_observe, which peerd.cmake defines after it has included this file.
add_executable(observe_steps ${here}/observe/programs/steps.cpp)
target_link_libraries(observe_steps PRIVATE covey::compiled covey::durable)
add_executable(observe_many_jobs ${here}/observe/programs/many_jobs.cpp)
list(TRANSFORM job_folders PREPEND peerd_ OUTPUT_VARIABLE job_objects)
target_link_libraries(observe_many_jobs PRIVATE ${job_objects})
covey_test_code(observe_steps)
covey_test_code(observe_many_jobs)
cmake_language(DEFER CALL add_dependencies test_observe observe_steps observe_many_jobs)
