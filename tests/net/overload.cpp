// Telling a slow host from a firewall.
#include "link_node.hpp"

#include <covey/net/detail/overload.hpp>

#include <catch2/catch.hpp>

#include <string>

namespace covey_test_net_overload {

using namespace covey;
using namespace covey::net;
using namespace covey::net::test;

TEST_CASE("a host is overloaded by its runnable threads for each CPU, and sooner in a large mesh", "[net][overload]") {
    using covey::detail::shows_overload;
    CHECK_FALSE(shows_overload("99.00 50.00 20.00 16/812 4711\n", 2, true));
    CHECK(shows_overload("0.10 0.10 0.10 17/812 4711\n", 2, true));
    CHECK_FALSE(shows_overload("0.10 0.10 0.10 96/812 4711\n", 2, false));
    CHECK(shows_overload("0.10 0.10 0.10 97/812 4711\n", 2, false));
    CHECK_FALSE(shows_overload("0.10 0.10 0.10 17/812 4711\n", 4, true));
    CHECK_FALSE(shows_overload("0.10 0.10 0.10 17/812 4711\n", -1, true));
    for (const char* text : {"", "/", " /", "1 2 3", "1 2 3 x/4"}) CHECK_FALSE(shows_overload(text, 1, true));
    CHECK_FALSE(net::detail::is_overloaded(world()));
}

/// Waits for the other side to dial back, as a peer does.
struct patient_node : node {
    using node::node;
    bool on_dial_unanswered(const unanswered_dial& dial) override {
        has_failed = has_failed || dial.has_failed;
        return true;
    }
    bool has_failed = false;
};

TEST_CASE("a handshake that takes too long is not blamed on a closed port", "[net][overload]") {
    world env;
    patient_node a(env, 1);
    node b(env, 2);
    a.listen();
    b.listen();
    a.table->report_unanswered_dials(400ms);
    env.pause(0, true);
    const auto dialled = a.dial(b.address, peer_id{2});
    REQUIRE(env.run_until([&] { return a.has_failed; }));
    env.pause(0, false);
    env.run_for(10ms);
    b.table->call_back(a.address, 1s);
    env.run_for(5s);
    CHECK(dialled->l != nullptr);
    for (const std::string& line : env.lines) CHECK_THAT(line, !Catch::Contains("open its port"));
}

}  // namespace covey_test_net_overload
