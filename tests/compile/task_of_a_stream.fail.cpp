// expect: covey: a function returns a task of a stream: return the stream directly
#include <covey/call/expose.hpp>

covey::stream<int> numbers(int n) {
    for (int i = 0; i < n; ++i) co_yield i;
}

covey::task<covey::stream<int>> later(int n) { co_return numbers(n); }
template struct covey::expose<later>;
