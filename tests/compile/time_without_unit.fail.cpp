// expect: a time needs a unit
#include <covey/task/timeout.hpp>

covey::task<int> work();

void f() { covey::timeout(work(), 5); }
