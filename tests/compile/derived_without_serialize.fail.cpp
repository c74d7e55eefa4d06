// expect: covey: this class has members that would be lost
// only error
#include <covey/covey.hpp>

struct shape {
    virtual ~shape() = default;
};
struct circle : shape {
    double radius = 0;
};
template struct covey::expose_derived<circle>;
