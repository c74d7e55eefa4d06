# Defines covey::durable. Also part of the installed package.
covey_add_library(durable durable/impl)
target_link_libraries(covey_durable PUBLIC covey::storage)
