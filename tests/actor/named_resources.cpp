// Actors with a name that take something of their peer, and take the same of the next one.
#include <covey/actor/names.hpp>

#include <covey/task/timeout.hpp>

#include <call/support.hpp>

#include <chrono>
#include <optional>
#include <string>
#include <thread>

namespace covey_test_named_resources {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::group;

/// Has a GPU, and knows which.
struct model {
    int asked = 0;
    std::uint64_t began_with = 0;
    void on_start(context& ctx) { began_with = ctx.gpus(); }
    int ask() { return ++asked; }
    std::uint64_t both(context& ctx) const { return began_with << 8 | ctx.gpus(); }
};

peer_config with_a_gpu() {
    peer_config config;
    config.gpus = 1;
    return config;
}

TEST_CASE("an actor with a name has its GPU, and another one where it goes on", "[actor][names][resources]") {
    group peers(4, with_a_gpu());
    const actor<model> a = peers[0].run(spawn_actor<model>({.target = peers.id(3), .gpus = 1, .name = "model", .replicas = 1}));
    CHECK(peers[1].run(a.call<&model::ask>()) == 1);
    CHECK(peers[1].run(a.call<&model::both>()) == 0x101);
    CHECK(peers[3].call_statistics().functions.size() > 0);
    // Those of two others are taken: it can go on at one peer only.
    const actor<model> first = peers[0].run(spawn_actor<model>({.target = peers.id(0), .gpus = 1}));
    const actor<model> second = peers[0].run(spawn_actor<model>({.target = peers.id(2), .gpus = 1}));
    CHECK(peers[0].run(first.call<&model::both>()) == 0x101);
    peers.destroy(3);
    CHECK(peers[0].run(timeout(a.call<&model::ask>(), 50s)) == 2);
    CHECK(a.where() == peers.id(1));
    CHECK(peers[0].run(a.call<&model::both>()) == 0x101);
    // Nothing is free now, but when it has ended.
    const auto take = [&](duration limit) { return remote({.deadline = limit, .gpus = 1}, [](context& ctx) { return ctx.self().value; }); };
    CHECK_THROWS_AS(peers[0].run(take(100ms)), error);
    peers[2].run(a.stop());
    CHECK(peers[0].run(take(30s)) == peers.id(1).value);
}

TEST_CASE("an actor with a name waits until what it takes is free", "[actor][names][resources][waits]") {
    group peers(3, with_a_gpu());
    const actor<model> a = peers[0].run(spawn_actor<model>({.target = peers.id(2), .gpus = 1, .name = "model", .restarts = 3}));
    std::optional<actor<model>> first = peers[0].run(spawn_actor<model>({.target = peers.id(0), .gpus = 1}));
    const actor<model> second = peers[0].run(spawn_actor<model>({.target = peers.id(1), .gpus = 1}));
    peers[2].leave();
    CHECK_THROWS_AS(peers[1].run(timeout(a.call<&model::ask>(), 1s)), error);
    first.reset();
    CHECK(peers[1].run(timeout(a.call<&model::ask>(), 50s)) == 1);
    CHECK(a.where() == peers.id(0));
}

TEST_CASE("what no actor can have is said at once", "[actor][names][resources]") {
    group peers(2, with_a_gpu());
    const auto refused = [&](const actor_options& options) -> std::string {
        try {
            peers[0].run(spawn_actor<model>(options));
        } catch (const error& e) {
            return e.what();
        }
        return {};
    };
    CHECK_THAT(refused({.gpus = 2, .name = "model"}), Catch::Contains("needs 2 gpus; the mesh has 2 in total, and 1 at most on one peer"));
    CHECK_THAT(refused({.gpus = 1, .name = "model", .rests_after = 1s}), Catch::Contains("cannot be passivated"));
    CHECK(refused({.gpus = 1, .name = "model"}).empty());  // the name is free
}

}  // namespace covey_test_named_resources
