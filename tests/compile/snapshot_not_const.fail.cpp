// expect: snapshot\(\) must be const
#include <covey/actor/names.hpp>

struct writer {
    int snapshot() { return 0; }
    static writer restore(int) { return {}; }
};

auto f() { return covey::spawn_actor<writer>(); }
