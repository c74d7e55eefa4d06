// Who may have work of others.
#include <call/support.hpp>

#include <covey/covey.hpp>
#include <covey/place/detail/work_calls.hpp>

#include <catch2/catch.hpp>

namespace covey_test_stranger {

using namespace covey;
using namespace covey_test_call;

TEST_CASE("work is given to members, and not to who may only call", "[place]") {
    group peers(2);
    peer_config config;
    config.threads = 1;
    config.role = member_role::observer;
    config.join = {to_string(peers[0].address())};
    peer onlooker(config);
    onlooker.run(onlooker.wait_until_joined(patience));
    const auto ask = [&](peer& who) {
        return who.run(remote(on(peers.id(0)), fn<covey::detail::steal_calls>, covey::detail::steal_request{.ready = 8}));
    };
    CHECK(ask(peers[1]).stands);
    CHECK_FALSE(ask(onlooker).stands);
    onlooker.close();
}

}  // namespace covey_test_stranger
