// The functions that the tests of interop/ call on another peer.
#pragma once

#include <covey/covey.hpp>

#include <call/support.hpp>

#include <stdexcept>

namespace covey_test_interop {

using namespace covey;
using covey_test_call::counter;
using covey_test_call::group;
using covey_test_call::outcome_of;
using covey_test_call::patience;

inline counter begun, was_stopped;

inline int twice(int x) {
    if (x < 0) throw std::runtime_error("negative");
    return 2 * x;
}
inline task<void> stay() { return covey_test_call::stay(begun, was_stopped); }

/// Two peers with two workers each.
struct two_peers : group {
    two_peers() : group(2, {}, 2) {
        begun.reset();
        was_stopped.reset();
    }
    peer& self() { return (*this)[0]; }
    call_options other() const { return on(id(1)); }
};

}  // namespace covey_test_interop
