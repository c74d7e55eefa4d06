# covey_optional_dependency(NAME FOR "what needs it" LIBRARIES name... [INCLUDES folder...])
#
# Defines the target covey_deps::NAME if `tools/deps NAME` has run, and otherwise says what is left out. COVEY_<NAME>_ROOT selects
# another prefix. INCLUDES are relative to the prefix.
#
# A conda prefix has its own libstdc++ and OpenSSL, so it must stay out of CMAKE_PREFIX_PATH, where every target would pick them up.
include_guard(GLOBAL)

function(covey_optional_dependency name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" FOR "LIBRARIES;INCLUDES")
  if(TARGET covey_deps::${name})
    return()
  endif()
  string(TOUPPER "COVEY_${name}_ROOT" variable)
  set(prefix ${${variable}})
  if(NOT prefix)
    set(prefix ${PROJECT_SOURCE_DIR}/build/tools/${name})
    file(GLOB marker CONFIGURE_DEPENDS ${prefix}/installed)  # so that the next build notices an installation
    if(NOT marker)
      message(STATUS "covey: ${arg_FOR} is left out; to build it, run: tools/deps ${name}")
      return()
    endif()
  endif()

  add_library(covey_deps::${name} INTERFACE IMPORTED GLOBAL)
  foreach(folder include ${arg_INCLUDES})
    if(IS_DIRECTORY ${prefix}/${folder})
      target_include_directories(covey_deps::${name} INTERFACE ${prefix}/${folder})
    endif()
  endforeach()
  list(TRANSFORM arg_LIBRARIES PREPEND -l)
  target_link_libraries(covey_deps::${name} INTERFACE ${arg_LIBRARIES})
  # The libraries may need a newer OpenSSL than the one that covey links. The run path selects the prefix's for the whole program.
  target_link_options(covey_deps::${name} INTERFACE -L${prefix}/lib LINKER:-rpath,${prefix}/lib LINKER:--allow-shlib-undefined)
endfunction()
