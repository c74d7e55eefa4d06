// expect: covey: this lambda has a capture that cannot be sent as bytes \(a reference, a string, a container\): pass it as an argument
#include <covey/call/remote.hpp>

covey::task<int> f(int factor) {
    co_return co_await covey::remote([&factor](int n) { return n * factor; }, 2);
}
