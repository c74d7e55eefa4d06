# The table of covey's modules. The build, the installed package and the source checks all read it. A module includes only the modules
# in earlier rows.
#
# covey_module(NAME KIND [SMALL] [PUBLIC_ONLY] [LEAN folder] [RUNTIME folder] [WITH module] [NEEDS component...])
#   lean         part of covey::covey that every peer needs
#   runtime      part of covey::covey that a project compiles on demand
#   headers      templates only
#   component    cmake/NAME.cmake defines covey::NAME, if its dependencies are found
#   part         compiled into the target of the component that it needs
#   SMALL        control code, optimized for size and compile time
#   PUBLIC_ONLY  includes no private header of another module
#   LEAN         a folder in the module's impl/ that is of that kind; likewise RUNTIME
#   WITH         its lean code is compiled with that earlier module's, which saves what both would instantiate
#
# Sets covey_modules, covey_KIND_modules for each kind, covey_lean_folders, covey_runtime_folders, and covey_NAME_OPTION.
foreach(covey_list modules lean_modules runtime_modules headers_modules component_modules lean_folders runtime_folders)
  set(covey_${covey_list})
endforeach()

macro(covey_module name kind)
  cmake_parse_arguments(covey_${name} "SMALL;PUBLIC_ONLY" "LEAN;RUNTIME;WITH" NEEDS ${ARGN})
  list(APPEND covey_modules ${name})
  list(APPEND covey_${kind}_modules ${name})
  if("${kind}" MATCHES "lean|runtime")
    list(APPEND covey_${kind}_folders ${name}/impl)
  endif()
  if(covey_${name}_LEAN)
    list(APPEND covey_lean_folders ${name}/impl/${covey_${name}_LEAN})
  endif()
  if(covey_${name}_RUNTIME)
    list(APPEND covey_runtime_folders ${name}/impl/${covey_${name}_RUNTIME})
  endif()
endmacro()

covey_module(core     lean)
covey_module(util     lean      WITH core)
covey_module(task     lean      WITH core)
covey_module(sched    lean      WITH core)
covey_module(wire     lean      WITH core)
covey_module(net      lean      WITH core)
covey_module(mesh     lean      SMALL)
covey_module(call     lean)
covey_module(object   runtime   LEAN budget WITH core)
covey_module(group    runtime)
covey_module(fabric   component)
covey_module(actor    runtime)
covey_module(place    lean      RUNTIME teams)
covey_module(gpu      component)
covey_module(nccl     component NEEDS gpu)
covey_module(flow     headers   PUBLIC_ONLY)
covey_module(http     component)
covey_module(serve    runtime   PUBLIC_ONLY)
covey_module(storage  component PUBLIC_ONLY)
covey_module(process  component PUBLIC_ONLY)
covey_module(data     component PUBLIC_ONLY NEEDS storage)
covey_module(durable  component PUBLIC_ONLY NEEDS storage)
covey_module(app      component PUBLIC_ONLY NEEDS http storage durable)
covey_module(train    component PUBLIC_ONLY NEEDS storage)
covey_module(libtorch component PUBLIC_ONLY NEEDS storage train)
covey_module(tune     component PUBLIC_ONLY NEEDS storage process train)
covey_module(rl       component PUBLIC_ONLY)
covey_module(python   component PUBLIC_ONLY NEEDS process)
covey_module(sim      component)
# The files directly below covey/ and in covey/impl, which put the modules together.
covey_module(peer     lean      SMALL WITH mesh)
covey_module(simulate part      NEEDS sim)
