# The tests of covey::storage.
