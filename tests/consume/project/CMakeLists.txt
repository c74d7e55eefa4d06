# What a project that uses covey writes; CONSUME chooses between the two ways.
cmake_minimum_required(VERSION 4.4)
project(consumer LANGUAGES CXX)

if(CONSUME STREQUAL "fetch_content")
  include(FetchContent)
  FetchContent_Declare(covey GIT_REPOSITORY ${COVEY_URL} GIT_TAG main)
  FetchContent_MakeAvailable(covey)
else()
  find_package(covey REQUIRED OPTIONAL_COMPONENTS gpu fabric http app data process durable train tune libtorch rl)
endif()

add_executable(app app/main.cpp app/square.cpp app/print.cpp)
target_link_libraries(app PRIVATE covey::covey)
if(TARGET covey::peerd)
  file(GENERATE OUTPUT peerd_path CONTENT $<TARGET_FILE:covey::peerd>)
endif()

if(EXISTS ${PROJECT_SOURCE_DIR}/hello.cpp)  # the README's example
  add_executable(hello hello.cpp)
  target_link_libraries(hello PRIVATE covey::covey)
endif()

add_executable(header_only main.cpp)
target_link_libraries(header_only PRIVATE covey::header_only)
add_executable(compiled main.cpp)
target_link_libraries(compiled PRIVATE covey::compiled)

add_executable(lean app/main.cpp app/square.cpp app/print.cpp)
target_link_libraries(lean PRIVATE covey::lean)

if(TARGET covey::fabric)
  add_executable(fabric fabric.cpp)
  target_link_libraries(fabric PRIVATE covey::fabric)
endif()

if(TARGET covey::http)
  add_executable(http http.cpp)
  target_link_libraries(http PRIVATE covey::http)
endif()

if(TARGET covey::app)
  add_executable(app_call app_call.cpp)
  target_link_libraries(app_call PRIVATE covey::app)
endif()

if(TARGET covey::data)
  add_executable(data data.cpp)
  target_link_libraries(data PRIVATE covey::data)
endif()

add_executable(process process.cpp)
target_link_libraries(process PRIVATE covey::process)

add_executable(durable durable.cpp)
target_link_libraries(durable PRIVATE covey::durable)

add_executable(train train.cpp)
target_link_libraries(train PRIVATE covey::train covey::rl $<TARGET_NAME_IF_EXISTS:covey::tune> $<TARGET_NAME_IF_EXISTS:covey::rl_libtorch>)

# Where there is CUDA.
if(TARGET covey::gpu)
  add_executable(gpu gpu.cpp)
  target_link_libraries(gpu PRIVATE covey::gpu)
endif()
