// The list of a peer's actors, which the end of a job and the reports read from other threads.
#include <covey/actor/detail/actors.hpp>
#include <covey/covey.hpp>

#include <call/support.hpp>

#include <atomic>
#include <thread>
#include <vector>

namespace actor_listing {

using namespace covey;

struct empty {};

TEST_CASE("an actor can be listed while others are being made", "[actor]") {
    constexpr std::size_t rounds = 30'000;
    constexpr std::size_t lasting = 40;  // more than the first attempt at a list has room for
    covey_test_call::group peers(1);
    const std::shared_ptr<covey::detail::actors> home = covey::detail::actors_of(covey::detail::calls_of(peers[0].root_context()));
    std::vector<std::shared_ptr<covey::detail::actor_state>> kept(lasting);
    for (auto& each : kept) each = covey::detail::make_actor_cell<empty>(home, 1);

    // TSan reports a race if an actor is in the list before a shared_ptr owns it. A reader hangs if it drops an actor's last reference
    // under the list's lock.
    std::atomic<bool> has_started{false};
    std::thread maker([&] {
        has_started = true;
        for (std::size_t i = 0; i < 10 * rounds; ++i) static_cast<void>(covey::detail::make_actor_cell<empty>(home, 1));
    });
    while (!has_started) std::this_thread::yield();
    std::size_t incomplete = 0;
    for (std::size_t i = 0; i < rounds; ++i) {
        const auto listed = home->all();
        if (listed.size() < lasting || listed.back() != kept.front() || home->pending_stops() != 0) ++incomplete;
    }
    maker.join();
    CHECK(incomplete == 0);
    CHECK(home->all().size() == lasting);
}

}  // namespace actor_listing
