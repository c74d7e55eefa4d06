// expect: this on_start would never run
#include <covey/actor/names.hpp>

class writer {
    void on_start() {}
};

auto f() { return covey::spawn_actor<writer>(); }
