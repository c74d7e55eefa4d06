# The reference of the C++ API: Doxygen's pages of the headers and their READMEs. The target `docs` and tools/site build it with
#   cmake -DFOLDER=... -DVERSION=... [-DCHECK=ON] [-DMANUAL=URL] -P docs/site/doxygen/reference.cmake
# CHECK fails for a public name without a comment, and for a broken reference. MANUAL is the address of the site, relative to these pages.
# It adds the XML that the site reads, and also makes warnings fatal.
cmake_policy(VERSION 4.4)
find_program(COVEY_DOXYGEN doxygen)
mark_as_advanced(COVEY_DOXYGEN)

if(NOT CMAKE_SCRIPT_MODE_FILE)
  if(COVEY_DOXYGEN)
    add_custom_target(docs VERBATIM COMMENT "Making the API reference"
      COMMAND ${CMAKE_COMMAND} -DFOLDER=${PROJECT_BINARY_DIR}/reference -DVERSION=${PROJECT_VERSION} -P ${CMAKE_CURRENT_LIST_FILE})
  endif()
  return()
endif()

if(NOT COVEY_DOXYGEN)
  message("SKIPPED: the API reference is not checked, for doxygen is not installed")
  return()
endif()
get_filename_component(top ${CMAKE_CURRENT_LIST_DIR}/../../.. ABSOLUTE)
set(options "@INCLUDE = docs/site/doxygen/Doxyfile
PROJECT_NUMBER = ${VERSION}
OUTPUT_DIRECTORY = \"${FOLDER}\"
INPUT_FILTER = \"awk -v 'top=${top}' -v 'manual=${MANUAL}' -f docs/site/doxygen/filter.awk\"
WARN_LOGFILE = \"${FOLDER}/warnings.txt\"
")
if(NOT CHECK)
  # The types of what is awaited. Where these are hidden there is no warning of others.
  string(APPEND options "HIDE_UNDOC_CLASSES = YES\n")
endif()
if(MANUAL)
  string(APPEND options "GENERATE_XML = YES\nXML_PROGRAMLISTING = NO\n")
endif()
execute_process(COMMAND ${COVEY_DOXYGEN} --version OUTPUT_VARIABLE version COMMAND_ERROR_IS_FATAL ANY)
if(version MATCHES "^1\\.9\\.")
  # Later ones look well by themselves, and take no layout that leaves out what stays as it is.
  string(APPEND options "LAYOUT_FILE = docs/site/doxygen/layout.xml\nHTML_EXTRA_STYLESHEET = docs/site/doxygen/style.css\n")
endif()
file(REMOVE_RECURSE ${FOLDER})
file(WRITE ${FOLDER}/Doxyfile "${options}")
execute_process(COMMAND ${COVEY_DOXYGEN} ${FOLDER}/Doxyfile WORKING_DIRECTORY ${top} COMMAND_ERROR_IS_FATAL ANY)

# Names that need no comment, for they say the same everywhere: what the language and the standard library prescribe, a few of covey's own,
# and questions without arguments. (The values of an enumeration doxygen 1.9 leaves to the comment of that.)
set(plain "size|empty|data|begin|end|capacity|clear|swap|value_type|to_string|now|env|id|peer|name|address|epoch|incarnation")
set(question "(is|has)_[a-z0-9_]+\\(\\)")

file(READ ${FOLDER}/warnings.txt warnings)
string(REGEX REPLACE "[][;]" "_" warnings "${warnings}")  # they mean something in lists
string(REPLACE "\n" ";" warnings "${warnings}")
set(faults)
foreach(line IN LISTS warnings)
  if(line MATCHES "Member (operator|(${plain})[^a-z_]|${question}).* is not documented")
    continue()
  endif()
  # Copies and moves.
  if(line MATCHES "Member ([a-z_]+)\\((const )?([a-z_]+)[^,]* &&?[a-z]*\\).* is not documented" AND CMAKE_MATCH_1 STREQUAL CMAKE_MATCH_3)
    continue()
  endif()
  string(REPLACE "${top}/" "" line "${line}")
  list(APPEND faults "${line}")
endforeach()
list(REMOVE_DUPLICATES faults)
list(JOIN faults "\n  " faults)
if(faults AND (CHECK OR MANUAL))
  message(FATAL_ERROR "\n  ${faults}\n")
elseif(faults)
  message("${faults}")
endif()
message("${FOLDER}/html/index.html")
