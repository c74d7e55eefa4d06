# The tests of covey::train.
