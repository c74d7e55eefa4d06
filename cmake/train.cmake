# Defines covey::train. Also part of the installed package.
covey_add_library(train train/impl train/impl/metrics)
target_link_libraries(covey_train PUBLIC covey::storage)
