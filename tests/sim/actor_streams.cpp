// Methods that return streams, of local, remote and named actors.
#include <covey/actor/spawn_actor.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <stdexcept>
#include <string>

namespace covey_test_sim_actor_streams {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

class source {
public:
    /// Yields `count` numbers; then ends, throws or waits.
    stream<int> numbers(int count, std::string_view then) {
        const auto closed = [](int* open) { --*open; };
        const std::unique_ptr<int, decltype(closed)> guard(&++m_open, closed);
        for (int i = 0; i < count; ++i) co_yield ++m_produced;
        if (then == "throw") throw std::out_of_range("no more");
        if (then == "wait") co_await schedule_after(24h);
    }
    stream<int> watch() const {
        co_await schedule_after(10s);
        co_yield m_produced;
    }
    using runs_beside = methods<&source::watch>;
    std::pair<int, int> open_and_produced() const { return {m_open, m_produced}; }
    void on_stop() const { CHECK(m_open == 0); }
    int snapshot() const { return m_produced; }
    static source restore(int produced) {
        source made;
        made.m_produced = produced;
        return made;
    }

private:
    int m_open = 0;
    int m_produced = 0;
};

task<int> sum_of(stream<int>* items, int limit = 1'000'000) {
    int sum = 0;
    for (int i = 0; i < limit; ++i) {
        const std::optional<int> each = co_await items->next();
        if (!each) break;
        sum += *each;
    }
    co_return sum;
}

TEST_CASE("an actor method returns a stream", "[sim][actor]") {
    const std::size_t home = GENERATE(0U, 1U);
    const std::uint32_t replicas = GENERATE(0U, 1U);
    CAPTURE(home, replicas);
    driven_mesh mesh(1, 2);
    const actor<source> a = mesh.run(0, spawn_actor<source>({.target = mesh.id(home), .replicas = replicas}));
    const auto state = [&] {
        mesh.sim.run_for(1s);
        return mesh.run(0, a.call<&source::open_and_produced>());
    };

    stream<int> items = a.call<&source::numbers>(200, "end");
    CHECK(mesh.run(0, sum_of(&items)) == 20'100);

    // A stalled reader neither blocks the actor nor lets it run far ahead.
    items = a.call<&source::numbers>(1000, "end");
    CHECK(mesh.run(0, sum_of(&items, 1)) == 201);
    CHECK(state().first == 1);
    CHECK(state().second < 270);
    items = {};
    CHECK(state().first == 0);

    items = a.call<&source::numbers>(1, std::string("throw"));
    CHECK(mesh.run(0, sum_of(&items, 1)) > 0);
    CHECK_THROWS_WITH(mesh.run(0, sum_of(&items)), Catch::Contains("std::out_of_range") && Catch::Contains("no more"));

    items = a.call_with<&source::numbers>({.deadline = 1s}, 1, "wait");
    CHECK(mesh.run(0, error_of(sum_of(&items))) == errc::timed_out);
    CHECK(state().first == 0);

    items = a.call<&source::watch>();
    auto& watching = mesh.start(0, sum_of(&items));
    const int produced = state().second;
    CHECK_FALSE(watching.done());
    CHECK(mesh.finish(watching) == produced);

    items = a.call<&source::numbers>(1000, "end");
    mesh.run(0, sum_of(&items, 1));
    mesh.run(0, a.stop());
    CHECK(mesh.run(0, error_of(sum_of(&items))) == errc::actor_lost);
    items = a.call<&source::numbers>(1, "end");
    CHECK(mesh.run(0, error_of(sum_of(&items))) == errc::actor_lost);
}

TEST_CASE("a crash ends a stream, and the state behind its items survives", "[sim][actor]") {
    driven_mesh mesh(2, 3);
    const actor<source> a = mesh.run(0, spawn_actor<source>({.target = mesh.id(2), .replicas = 1}));
    stream<int> items = a.call<&source::numbers>(3, "wait");
    CHECK(mesh.run(0, sum_of(&items, 3)) == 6);
    mesh.kill(2);
    CHECK(mesh.run(0, error_of(sum_of(&items))));
    items = a.call<&source::numbers>(1, "end");
    CHECK(mesh.run(0, sum_of(&items)) == 4);
}

}  // namespace covey_test_sim_actor_streams
