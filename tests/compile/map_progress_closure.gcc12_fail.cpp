// expect: covey: name this closure first
#include <covey/place/reduce.hpp>

#include <string>
#include <vector>

int twice(int n) { return 2 * n; }

covey::task<void> f(std::vector<int> inputs, std::string text) {
    co_await covey::map(inputs, twice, {.progress = [text](std::size_t) {}});
}
