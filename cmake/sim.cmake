# Defines covey::sim, which compiles the simulator once. Without it, each file that includes a header of sim/ compiles what it uses.
# Also part of the installed package.
covey_add_library(sim sim/impl)
target_compile_definitions(covey_sim PUBLIC COVEY_COMPILED_SIM=1)
