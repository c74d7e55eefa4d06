# Defines covey::python, which calls Python in other processes and so links to no Python library. Also part of the installed package.
covey_add_library(python python/impl)
target_link_libraries(covey_python PUBLIC covey::process)
