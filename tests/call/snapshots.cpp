// Membership can replace its snapshot at any time, so a reader must own the snapshot for as long as it reads it.
#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/link_table.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <array>
#include <memory>
#include <vector>

namespace covey_test_snapshots {

using namespace covey;

struct no_events final : net::link_events {
    void on_link_up(const std::shared_ptr<net::link>&) override {}
    void on_frame(net::link&, const wire::frame_header&, bytes_view) override {}
    void on_link_down(const std::shared_ptr<net::link>&, std::error_code, const std::string&) override {}
};

TEST_CASE("the call service keeps a membership snapshot alive while it reads it", "[call]") {
    covey_test_call::group peers(3);
    const mesh::view original = *peers[0].mesh_view();
    mesh::view snapshot;
    // Releasing the snapshot overwrites it, so that a late read gives a wrong answer without a sanitizer.
    const auto overwrite = [&](const mesh::view*) { std::fill(snapshot.members.begin(), snapshot.members.end(), original.members[0]); };
    no_events events;
    net::hello self;
    self.id = peers.id(0);
    net::link_table links(peers[0].env(), {}, self, std::nullopt, events);
    const call_service calls(peers[0].env(), links, {}, peers.id(0), 1, [&] {
        snapshot = original;
        return std::shared_ptr<const mesh::view>(&snapshot, overwrite);
    });

    const std::vector<peer_id> all{original.members[0].id(), original.members[1].id(), original.members[2].id()};
    CHECK(calls.in_reach() == all);
    CHECK(calls.for_everything() == all);
    const std::array others{peers.id(1), peers.id(2)};
    CHECK(calls.threads_in_reach(others) == 2);
    CHECK(calls.places_for({.any_of = others, .cores = 1}) == 2);
}

}  // namespace covey_test_snapshots
