# Defines covey::rl, and covey::rl_libtorch if libtorch is found. Also part of the installed package.
covey_add_library(rl rl/impl)
if(TARGET covey::libtorch)
  covey_add_library(rl_libtorch rl/impl/libtorch)
  target_link_libraries(covey_rl_libtorch PUBLIC covey::rl covey_deps::torch)
endif()
