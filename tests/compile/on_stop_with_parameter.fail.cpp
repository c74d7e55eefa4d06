// expect: this on_stop would never run
#include <covey/actor/names.hpp>

struct writer {
    void on_stop(covey::context&) {}
};

auto f() { return covey::spawn_actor<writer>(); }
