// Frames that wait for another one to leave with.
#include "link_pair.hpp"

namespace covey_test_net_link_lazy {

using namespace covey;
using namespace covey::net::test;
using namespace std::chrono_literals;

TEST_CASE("a lazy frame leaves with the next frame, with many others, or in time", "[net][link]") {
    pair_of_links p;
    if (GENERATE(false, true)) p.encrypt();
    p.come_up();
    p.env.run_for(100ms);
    std::uint32_t sent = 0;
    const auto send_lazily = [&] { p.a->send_lazily(header(frame_kind::reply, sent++)); };
    for (int round = 0; round < 2; ++round) {
        const std::uint64_t written = p.a->statistics().bytes_out;
        send_lazily();
        p.env.run_for(1ms);
        CHECK(p.a->statistics().bytes_out == written);
        p.env.run_for(4ms);
        CHECK(p.a->statistics().bytes_waiting == 0);
    }
    send_lazily();
    p.a->send(header(frame_kind::call, sent++), bytes_view{});
    p.env.run_for(1ms);
    CHECK(p.a->statistics().bytes_waiting == 0);
    for (int i = 0; i < 9; ++i) send_lazily();
    p.env.run_for(1ms);
    CHECK(p.a->statistics().bytes_waiting == 0);

    send_lazily();
    p.a->close(errc::shut_down, "done");
    REQUIRE(p.both_over());
    REQUIRE(p.b_events->frames.size() == sent);
    for (std::uint32_t i = 0; i < sent; ++i) CHECK(p.b_events->frames[i].first.slot == i);
}

TEST_CASE("no reply is held back from a caller with little credit", "[net][link]") {
    pair_of_links p;
    p.a_setup.self.call_credit = 4;
    p.come_up();
    p.a->send_lazily(header(frame_kind::reply));
    p.env.run_for(1ms);
    CHECK(p.a->statistics().bytes_waiting == 0);
}

}  // namespace covey_test_net_link_lazy
