// expect: declare `static constexpr bool keeps_own_state
#include <covey/actor/names.hpp>

class writer {
    int m_count = 0;
};

auto f() { return covey::get_actor<writer>("key"); }
