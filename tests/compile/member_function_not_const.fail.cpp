// expect: covey: this member function is not const
// only error
#include <covey/covey.hpp>

struct counter {
    int n;
    int add(int more) { return n += more; }
};

auto call(const counter& value) { return covey::remote(&counter::add, value, 1); }
