// expect: covey: name this closure first
#include <covey/place/reduce.hpp>

#include <string>
#include <vector>

int twice(int n) { return 2 * n; }

covey::task<int> f(std::vector<int> inputs, std::string text) {
    co_return co_await covey::map_reduce(inputs, twice, 0, [text](int a, int b) { return a + b; });
}
