// The list of a peer's actors, which the end of a job and the reports read from other threads.
#include <covey/actor/detail/actors.hpp>
#include <covey/covey.hpp>

#include <call/support.hpp>

#include <atomic>
#include <thread>

namespace actor_listing {

using namespace covey;

struct empty {};

TEST_CASE("an actor can be listed while others are being made", "[actor]") {
    constexpr std::size_t count = 20'000;
    covey_test_call::group peers(1);
    const std::shared_ptr<covey::detail::actors> home = covey::detail::actors_of(covey::detail::calls_of(peers[0].root_context()));
    const auto first = covey::detail::make_actor_cell<empty>(home, 1);

    // TSan reports a race here if an actor is in the list before a shared_ptr owns it.
    std::atomic<bool> is_done{false};
    std::thread maker([&] {
        for (std::size_t i = 0; i < count; ++i) static_cast<void>(covey::detail::make_actor_cell<empty>(home, 1));
        is_done = true;
    });
    bool has_missed_first = false;
    while (!is_done) has_missed_first = home->all().back() != first || has_missed_first;
    maker.join();
    CHECK_FALSE(has_missed_first);
    CHECK(home->all().size() == 1);
}

}  // namespace actor_listing
