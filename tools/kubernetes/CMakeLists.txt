# The Kubernetes API client of covey-operator and of peerd's autoscaler. It does not link covey.
add_library(covey_kubernetes STATIC client.cpp election.cpp informer.cpp)
target_include_directories(covey_kubernetes PUBLIC ${PROJECT_SOURCE_DIR}/tools ${PROJECT_SOURCE_DIR}/include)
target_compile_features(covey_kubernetes PUBLIC cxx_std_20)
find_package(Threads REQUIRED)
target_link_libraries(covey_kubernetes PUBLIC nlohmann_json::nlohmann_json httplib::httplib Threads::Threads)
# It mostly waits, so it trades speed for size and compile time.
target_compile_options(covey_kubernetes PRIVATE
  $<IF:$<STREQUAL:${COVEY_SANITIZE},none>,$<$<CONFIG:Release>:$<IF:$<CXX_COMPILER_ID:Clang>,-Oz,-O1>>,-O0>)
# peerd uses a part of it.
target_compile_options(covey_kubernetes PRIVATE $<$<CONFIG:Release>:-ffunction-sections>)
covey_own_target(covey_kubernetes)
