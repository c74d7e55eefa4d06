// expect: covey: this function object has a pointer, which is invalid on another peer
#include <covey/call/remote.hpp>

struct scaled {
    const double* factor;
    double operator()(double x) const { return x * *factor; }
};

covey::task<double> f(const double& factor) { co_return co_await covey::remote(scaled{&factor}, 2.0); }
