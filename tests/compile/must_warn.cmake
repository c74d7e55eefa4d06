# SOURCE must compile, with a warning that matches the pattern in its first line, "// expect: <regex>", and that GCC traces to a line of it.
# With PRECOMPILED, that header is included first. Without it, SOURCE is compiled in each of the ways in which users include covey.
file(STRINGS ${FLAGS} flags)
file(STRINGS ${SOURCE} first LIMIT_COUNT 1)
if(NOT first MATCHES "^// expect: (.+)$")
  message(FATAL_ERROR "${SOURCE}: the first line must be \"// expect: <regular expression>\"")
endif()
set(pattern "${CMAKE_MATCH_1}")
cmake_path(GET SOURCE FILENAME name)
# Plain quotation marks in the messages, whatever language the machine speaks.
set(ENV{LC_ALL} C)

macro(compile)
  execute_process(
    COMMAND ${COMPILER} ${flags} -DCOVEY_COMPILED ${ARGN} -fsyntax-only ${SOURCE}
    RESULT_VARIABLE result ERROR_VARIABLE messages OUTPUT_VARIABLE messages)
  if(NOT result EQUAL 0)
    message(FATAL_ERROR "${SOURCE} does not compile with \"${ARGN}\":\n${messages}")
  endif()
endmacro()

macro(require_warning)
  compile(${ARGN})
  if(NOT messages MATCHES "warning: [^\n]*${pattern}" OR NOT messages MATCHES "${name}:[0-9]+:[0-9]+: +required from here|note: in instantiation of")
    message(FATAL_ERROR "${SOURCE} with \"${ARGN}\": no warning matches \"${pattern}\" and names a line of it:\n${messages}")
  endif()
endmacro()

if(PRECOMPILED)
  require_warning(-include ${PRECOMPILED})
else()
  set(strict -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Werror)
  compile(${strict} -DCOVEY_NO_ARGUMENT_CHECKS)
  if(NOT messages STREQUAL "")
    message(FATAL_ERROR "${SOURCE}: COVEY_NO_ARGUMENT_CHECKS leaves messages:\n${messages}")
  endif()
  require_warning(${strict})
  list(TRANSFORM flags REPLACE "^-I" "-isystem")
  require_warning(${strict})
endif()

# Each type that is declared with OWNING must cause a warning of its own.
file(STRINGS ${SOURCE} owning REGEX "^OWNING\\(")
list(TRANSFORM owning REPLACE "^OWNING\\(([a-z_]+).*" "\\1")
foreach(type IN LISTS owning)
  if(NOT messages MATCHES "temporary_struct\\(\\) \\[with Args = {[^}]*${type}[&,}]")
    message(FATAL_ERROR "${SOURCE}: ${type} causes no warning:\n${messages}")
  endif()
endforeach()
