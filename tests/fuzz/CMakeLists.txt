# libFuzzer programs, fuzz_<target>, one for each header under targets/. They compile the library in, so that it is instrumented too.
if(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  message(FATAL_ERROR "COVEY_FUZZ needs Clang, whose libFuzzer it uses: configure with -DCMAKE_CXX_COMPILER=clang++-19")
endif()
if(NOT COVEY_SANITIZE STREQUAL "none")
  message(FATAL_ERROR "COVEY_FUZZ brings its own sanitizers; leave COVEY_SANITIZE at none")
endif()
set(COVEY_FUZZ_SECONDS 10 CACHE STRING "How long ctest runs each fuzz target")

foreach(target packet compound decrypt exchange hello question machine handshake frame archive dispatch settings shared json)
  if(target STREQUAL "json" AND NOT TARGET nlohmann_json::nlohmann_json)
    continue()
  endif()
  add_executable(fuzz_${target} libfuzzer/main.cpp)
  target_compile_definitions(fuzz_${target} PRIVATE
    COVEY_FUZZ_TARGET=${target} COVEY_FUZZ_HEADER=<fuzz/targets/${target}.hpp>)
  target_include_directories(fuzz_${target} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/..)
  target_link_libraries(fuzz_${target} PRIVATE covey::header_only $<TARGET_NAME_IF_EXISTS:nlohmann_json::nlohmann_json>)
  covey_own_target(fuzz_${target})
  set(flags -fsanitize=fuzzer,address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
  target_compile_options(fuzz_${target} PRIVATE ${flags} -O1 -gline-tables-only)
  target_link_options(fuzz_${target} PRIVATE ${flags})
  # What it finds goes into the first folder; the corpus itself is only read.
  file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/found/${target})
  add_test(NAME fuzz.${target} COMMAND fuzz_${target} -max_total_time=${COVEY_FUZZ_SECONDS} -timeout=60 -rss_limit_mb=2048
    -print_final_stats=1 -artifact_prefix=${CMAKE_CURRENT_BINARY_DIR}/found/${target}. ${CMAKE_CURRENT_BINARY_DIR}/found/${target}
    ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${target})
  math(EXPR limit "${COVEY_FUZZ_SECONDS} + 120")
  set_tests_properties(fuzz.${target} PROPERTIES LABELS fuzz TIMEOUT ${limit})
endforeach()
