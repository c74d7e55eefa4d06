// The warning about an actor's work that is cut off, and the errors for options that would have no effect.
#include <covey/covey.hpp>

#include <call/support.hpp>
#include <support/stderr.hpp>

#include <catch2/catch.hpp>

#include <string>

namespace covey_test_actor_warnings {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;

struct uploader {
    static task<void> upload(bool is_endless) {
        try {
            co_await schedule_after(1h);
        } catch (const stopped&) {
            if (!is_endless) throw;
        }
    }
    void start(context& about, bool is_endless) const { background<uploader>(about).spawn(upload(is_endless)); }
};

TEST_CASE("a background task that is cut off gets a warning, unless it catches that", "[actor]") {
    const bool is_endless = GENERATE(false, true), is_stopped = GENERATE(false, true);
    const std::string errors = covey_test::stderr_of([&] {
        covey_test_call::group peers(1);
        const actor<uploader> one = peers[0].run(spawn_actor<uploader>());
        peers[0].run(one.call<&uploader::start>(is_endless));
        if (is_stopped) peers[0].run(one.stop());
        peers[0].close();
    });
    CHECK((errors.find("cancelled before its end") == std::string::npos) == is_endless);
}

class poller {
public:
    void take() { ++m_taken; }
    using runs_beside = methods<&poller::take>;

private:
    int m_taken = 0;
};

TEST_CASE("an option that cannot have an effect is refused", "[actor]") {
    covey_test_call::group peers(1);
    peer& self = peers[0];
    const auto needs_name = Contains("no effect without `name`");
    CHECK_THROWS_WITH(self.run(spawn_actor<uploader>({.rests_after = 1s})), needs_name);
    CHECK_THROWS_WITH(self.run(spawn_actor<uploader>({.on_split = split_policy::pause})), needs_name);
    CHECK_THROWS_WITH(self.run(spawn_mesh<uploader>({.quorum = 1}, 2)), needs_name);
    CHECK_THROWS_WITH(self.run(spawn_actor<poller>({.name = "idle", .rests_after = 1s})), Contains("`rests_after` must be serializable"));
    CHECK_THROWS_WITH(self.run(spawn_actor<poller>({.name = "poller"})), Contains("`runs_beside` must be const"));
    CHECK_THROWS_WITH(self.run(spawn_actor<poller>(on(self.id(), {.deadline = 1s}))), Contains("only the target"));
    const actor<poller> unnamed = self.run(spawn_actor<poller>());
    CHECK_THROWS_WITH(self.run(unnamed.call_with<&poller::take>(on(self.id()))), Contains("remove `target`"));
}

TEST_CASE("labels hold for the members of a mesh, and resources beside a target", "[actor]") {
    covey_test_call::group peers(1);
    CHECK_THROWS_WITH(peers[0].run(spawn_mesh<uploader>({.where = "zone=north"}, 2)), Contains("zone"));
    CHECK_THROWS_WITH(peers[0].run(spawn_actor<uploader>(on(peers.id(0), {.resources = "tape=1"}))), Contains("tape"));
}

}  // namespace covey_test_actor_warnings
