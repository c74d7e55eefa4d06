# The tests of covey::rl.
