// expect: covey: name this struct first
#include <covey/place/reduce.hpp>

#include <string>
#include <vector>

struct tally {
    std::string text;
};
int twice(int n) { return 2 * n; }
void add(tally& all, int n) { all.text += std::to_string(n); }

covey::task<tally> f(std::vector<int> inputs) { co_return co_await covey::map_reduce(inputs, twice, tally{"sum"}, add); }
