// The warnings about an actor's work that is cut off or undone.
#include <covey/covey.hpp>

#include <call/support.hpp>
#include <support/stderr.hpp>

#include <catch2/catch.hpp>

#include <atomic>
#include <string>
#include <utility>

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

std::atomic<int> flushed = 0;

struct plain_batcher {
    int batch = 0;
    void on_stop() { flushed += std::exchange(batch, 0); }
    void add(int amount) { batch += amount; }
};

task<void> await_flush(actor<plain_batcher> one) {
    co_await one.call<&plain_batcher::add>(1);
    while (flushed == 0) co_await schedule_after(50ms);
    co_await one.call<&plain_batcher::add>(0);
}

TEST_CASE("passivation warns if it undoes a change by on_stop", "[actor][waits]") {
    flushed = 0;
    const std::string errors = covey_test::stderr_of([] {
        covey_test_call::group peers(1);
        peers[0].run(await_flush(peers[0].run(spawn_actor<plain_batcher>({.name = "batcher", .rests_after = 200ms}))));
    });
    CHECK_THAT(errors, Contains("plain_batcher is passivated with its state from before on_stop"));
}

TEST_CASE("an option that an actor without a name ignores gets a warning", "[actor]") {
    const std::string errors = covey_test::stderr_of([] {
        covey_test_call::group peers(1);
        peers[0].run(spawn_actor<uploader>({.rests_after = 1s}));
    });
    CHECK_THAT(errors, Contains("`rests_after` has no effect"));
}

struct near_miss {
    int count = 0;
    void on_stop(context& /*about*/) { ++count; }
    int snapshot() { return ++count; }
    static near_miss restore(int state) { return {state}; }
    void change() { ++count; }
    using runs_beside = methods<&near_miss::change>;
};

TEST_CASE("members that a named actor cannot use as they are declared get a warning", "[actor]") {
    const std::string errors = covey_test::stderr_of([] {
        covey_test_call::group peers(1);
        peers[0].run(peers[0].run(spawn_actor<near_miss>({.name = "near"})).call<&near_miss::change>());
    });
    CHECK_THAT(errors, Contains("on_stop with a parameter") && Contains("snapshot() that is not const") && Contains("it runs alone"));
}

}  // namespace covey_test_actor_warnings
