// expect: do not fetch objects. Take a covey::object<T>
// only error
#include <covey/covey.hpp>

struct model {
    int scale(int value) const { return 2 * value; }
};

auto call(const covey::actor<model>& target, const covey::object_future<int>& value) { return target.call<&model::scale>(value); }
