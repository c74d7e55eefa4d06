# Defines covey::sim: the simulator, and the checks of whole jobs on it. Without it, each file that includes a header of sim/ compiles what
# it uses. Also part of the installed package.
covey_add_library(sim sim/impl simulate/impl)
target_compile_definitions(covey_sim PUBLIC COVEY_COMPILED_SIM=1)
# covey::run refers to this function weakly, which would not take it from the archive.
target_link_options(covey_sim INTERFACE LINKER:--undefined=covey_simulate_program)
