// expect: covey: name this struct first
#include <covey/place/reduce.hpp>

#include <string>
#include <vector>

struct query {
    std::string text;
};
int find(int n, const query&) { return n; }

covey::task<void> f(std::vector<int> inputs) { co_await covey::for_each(inputs, find, query{"books"}); }
