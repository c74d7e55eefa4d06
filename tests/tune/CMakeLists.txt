# The tests of covey::tune.
