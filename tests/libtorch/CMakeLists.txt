# The tests of covey::libtorch.
