// expect: covey: remote\(\) is called with the wrong number of arguments for this function
#include <covey/call/remote.hpp>

int add(int a, int b) { return a + b; }

covey::task<int> f() { co_return co_await covey::remote(add, 2); }
