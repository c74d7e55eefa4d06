# Defines covey::storage. Also part of the installed package.
covey_add_library(storage storage/impl)
