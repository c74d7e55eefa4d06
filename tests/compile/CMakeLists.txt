# Each public header compiles alone; what must not compile does not, and says why in words a user understands.

set(work ${CMAKE_CURRENT_BINARY_DIR})

# The flags that a user of covey::covey compiles with, for the scripts.
set(flags -std=c++20 -DASIO_STANDALONE)
foreach(target covey::asio cereal::cereal)
  get_target_property(dirs ${target} INTERFACE_INCLUDE_DIRECTORIES)
  foreach(dir IN LISTS dirs)
    # Naming /usr/include again would put it before the compiler's own folders.
    if(dir AND NOT dir STREQUAL "/usr/include" AND NOT dir MATCHES "[$]<")
      list(APPEND flags -isystem${dir})
    endif()
  endforeach()
endforeach()
if(COVEY_HAVE_CUDA)
  list(TRANSFORM CUDAToolkit_INCLUDE_DIRS PREPEND -isystem OUTPUT_VARIABLE cuda_flags)
  list(APPEND flags ${cuda_flags})
endif()
list(APPEND flags -I${PROJECT_SOURCE_DIR}/include)
list(JOIN flags "\n" flag_lines)
file(CONFIGURE OUTPUT ${work}/flags.txt CONTENT "${flag_lines}\n")

# With the compiler of this build: each header by itself, as part of the build. With the other one: all together. Nothing runs here, so code is
# made of none; and without what is behind them (COVEY_COMPILED; test_header_only has that) they take a third of the time.
set(warnings -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Werror)
set(checked)
set(all_headers)
foreach(header IN LISTS covey_headers)
  string(APPEND all_headers "#include <${header}>\n")
  if(header MATCHES "/detail/")
    continue()  # nobody includes these by themselves
  endif()
  string(MAKE_C_IDENTIFIER ${header} name)
  file(CONFIGURE OUTPUT ${work}/${name}.cpp CONTENT "#include <${header}>\n#include <${header}>  // twice: it must guard itself\n")
  add_custom_command(OUTPUT ${work}/${name}.checked DEPENDS ${work}/${name}.cpp DEPFILE ${work}/${name}.d VERBATIM
    COMMENT "Compiling <${header}> alone"
    COMMAND ${CMAKE_CXX_COMPILER} ${flags} -DCOVEY_COMPILED ${warnings} -fsyntax-only -MD -MF ${work}/${name}.d -MT ${work}/${name}.checked
      ${work}/${name}.cpp
    COMMAND ${CMAKE_COMMAND} -E touch ${work}/${name}.checked)
  list(APPEND checked ${work}/${name}.checked)
endforeach()
add_custom_target(covey_headers_alone ALL DEPENDS ${checked})
add_dependencies(covey_full_tests covey_headers_alone)
file(CONFIGURE OUTPUT ${work}/all_headers.cpp CONTENT "${all_headers}")

# The compiler of this build and one of the other family: g++ beside clang, the newest clang of 16 or later beside g++.
include(other_compiler)
covey_find_other_compiler(COVEY_OTHER_COMPILER)
set(compilers ${CMAKE_CXX_COMPILER} ${COVEY_OTHER_COMPILER})

function(covey_compile_test name)
  add_test(NAME ${name} COMMAND ${ARGN})
  set_tests_properties(${name} PROPERTIES LABELS "compile;full;test_compile" TIMEOUT 600 SKIP_RETURN_CODE 77)
endfunction()

if(COVEY_OTHER_COMPILER)
  cmake_path(GET COVEY_OTHER_COMPILER FILENAME id)
  covey_compile_test(compile.headers.${id}
    ${CMAKE_COMMAND} -DCOMPILER=${COVEY_OTHER_COMPILER} -DFLAGS=${work}/flags.txt -DSOURCE=${work}/all_headers.cpp
    -P ${CMAKE_CURRENT_SOURCE_DIR}/headers.cmake)
else()
  covey_compile_test(compile.headers.other_compiler
    sh -c "echo 'SKIPPED: no compiler of the other family (g++ 16 or clang++ 22, or later) is installed'; exit 77")
endif()

if(Python3_FOUND)
  covey_compile_test(compile.include_cycles ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/include_cycles.py
    ${CMAKE_CXX_COMPILER} ${work}/flags.txt ${PROJECT_SOURCE_DIR}/include ${covey_headers})
endif()

# Not one of these headers may bring Asio or a heavy standard header into a program, by any path, when the code that is
# no template was compiled elsewhere.
if(EXISTS ${PROJECT_SOURCE_DIR}/include/covey/covey.hpp)
  covey_compile_test(compile.umbrella_is_light
    ${CMAKE_COMMAND} -DCOMPILER=${CMAKE_CXX_COMPILER} -DFLAGS=${work}/flags.txt -DHEADER=${PROJECT_SOURCE_DIR}/include/covey/covey.hpp
    -P ${CMAKE_CURRENT_SOURCE_DIR}/light.cmake)
  set_tests_properties(compile.umbrella_is_light PROPERTIES LABELS "compile;test_compile")
endif()

# What must fail reads covey precompiled: two dozen files, each with two compilers.
file(GLOB failing CONFIGURE_DEPENDS *.fail.cpp)
set(precompiled)
foreach(compiler IN LISTS compilers)
  if(compiler STREQUAL CMAKE_CXX_COMPILER)
    set(id ${CMAKE_CXX_COMPILER_ID})
  else()
    cmake_path(GET compiler FILENAME id)
  endif()
  covey_compile_test(compile.link_guard.${id} bash ${CMAKE_CURRENT_SOURCE_DIR}/link_guard.sh ${PROJECT_SOURCE_DIR}/include ${compiler})
  set_tests_properties(compile.link_guard.${id} PROPERTIES LABELS "compile;test_compile")
  # Both find it beside the header that they are told to include.
  set(output ${work}/${id}/covey.hpp.gch)
  file(CONFIGURE OUTPUT ${work}/${id}/covey.hpp CONTENT "#include <covey/covey.hpp>\n")
  add_custom_command(OUTPUT ${output} DEPFILE ${output}.d VERBATIM COMMENT "Precompiling covey with ${id}"
    COMMAND ${compiler} ${flags} -DCOVEY_COMPILED -MD -MF ${output}.d -MT ${output} -x c++-header ${work}/${id}/covey.hpp -o ${output})
  list(APPEND precompiled ${output})
  foreach(source IN LISTS failing)
    cmake_path(GET source STEM LAST_ONLY name)
    covey_compile_test(compile.${name}.${id}
      ${CMAKE_COMMAND} -DCOMPILER=${compiler} -DFLAGS=${work}/flags.txt -DSOURCE=${source} -DPRECOMPILED=${work}/${id}/covey.hpp
      -P ${CMAKE_CURRENT_SOURCE_DIR}/must_fail.cmake)
  endforeach()
endforeach()
add_custom_target(covey_precompiled_for_failures ALL DEPENDS ${precompiled})
add_dependencies(covey_full_tests covey_precompiled_for_failures)
add_custom_target(test_compile)
add_dependencies(test_compile covey_precompiled_for_failures)
