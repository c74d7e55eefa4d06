# A project that uses covey compiles only the modules that its programs need. Which those are, only the linker knows: so each module
# starts as an empty object in the archive, and a launcher compiles it when a link misses one of its symbols.
include_guard(GLOBAL)

# covey_compile_on_demand(OBJECTS ARCHIVE): defers the sources of the object library, whose objects are in the static library.
# The interface library ARCHIVE_whole compiles them all.
function(covey_compile_on_demand objects archive)
  set(script sh ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/on-demand)
  # Other modules get another folder. The definition makes Make, which ignores launchers, redo the objects then, and without this function.
  get_target_property(sources ${objects} SOURCES)
  string(MD5 modules "${sources}")
  set(pending ${CMAKE_CURRENT_BINARY_DIR}/covey_pending/${modules}/$<CONFIG>)
  target_compile_definitions(${objects} PRIVATE COVEY_MODULES_${modules})
  set(ar ${CMAKE_AR})
  if(CMAKE_CXX_COMPILER_AR)  # it knows the objects of link-time optimization
    set(ar ${CMAKE_CXX_COMPILER_AR})
  endif()
  set(state ${pending} $<TARGET_FILE:${archive}> ${ar})

  get_property(launcher TARGET ${objects} PROPERTY CXX_COMPILER_LAUNCHER)
  list(PREPEND launcher ${script} defer ${pending} ${covey_include_dir})
  set_target_properties(${objects} PROPERTIES CXX_COMPILER_LAUNCHER "${launcher}" UNITY_BUILD OFF)

  add_custom_target(${archive}_modules COMMAND ${script} all ${state} VERBATIM USES_TERMINAL)
  add_library(${archive}_whole INTERFACE)
  target_link_libraries(${archive}_whole INTERFACE ${archive})
  add_dependencies(${archive}_whole ${archive}_modules)

  set_target_properties(${archive} PROPERTIES TRANSITIVE_LINK_PROPERTIES COVEY_LINKED INTERFACE_COVEY_LINKED yes)
  set_property(GLOBAL PROPERTY covey_link_launcher ${script} link ${state} ${CMAKE_NM})
  cmake_language(DEFER DIRECTORY ${CMAKE_SOURCE_DIR} CALL covey_launch_links_last 10)
endfunction()

# Other deferred calls may add targets, so it lets them go first, a limited number of times.
function(covey_launch_links_last rounds)
  cmake_language(DEFER GET_CALL_IDS others)
  if(others AND rounds)
    math(EXPR rounds "${rounds} - 1")
    cmake_language(EVAL CODE "cmake_language(DEFER CALL covey_launch_links_last ${rounds})")
  else()
    covey_launch_links(${CMAKE_SOURCE_DIR})
  endif()
endfunction()

# A launcher cannot be a usage requirement. So each target gets one, which does nothing unless the target links the archive.
function(covey_launch_links directory)
  get_property(launcher GLOBAL PROPERTY covey_link_launcher)
  set(links $<BOOL:$<TARGET_PROPERTY:COVEY_LINKED>>)
  get_directory_property(targets DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
  foreach(target IN LISTS targets)
    get_target_property(type ${target} TYPE)
    if(type MATCHES "EXECUTABLE|SHARED|MODULE")
      foreach(language C CXX CUDA Fortran HIP)
        get_property(own TARGET ${target} PROPERTY ${language}_LINKER_LAUNCHER)
        set(both ${launcher} ${own})
        set(other env ${own})  # CMake would run an empty launcher
        set_property(TARGET ${target} PROPERTY ${language}_LINKER_LAUNCHER "$<${links}:${both}>$<$<NOT:${links}>:${other}>")
      endforeach()
    endif()
  endforeach()
  get_directory_property(children DIRECTORY ${directory} SUBDIRECTORIES)
  foreach(child IN LISTS children)
    covey_launch_links(${child})
  endforeach()
endfunction()
