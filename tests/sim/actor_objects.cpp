// Objects and actor handles in the arguments, state and replies of restartable actors.
#include <covey/actor/names.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/object.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <string>
#include <utility>

namespace covey_test_sim_actor_objects {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using text = object<std::string>;

/// Longer than a dead peer or an undelivered message keeps an object alive.
constexpr duration references_expire = 70s;

task<std::string> read_text(text from) {
    const auto view = co_await from.get();
    co_return std::string(*view);
}

class shelf {
public:
    explicit shelf(text item = {}) : m_item(std::move(item)) {}
    task<void> store(std::string value) { m_item = co_await put(value); }
    task<std::string> read() const { return read_text(m_item); }
    text take() {
        ++takes;
        return std::exchange(m_item, {});
    }
    void on_stop() { ++stops; }
    text snapshot() const { return m_item; }
    static shelf restore(text item) { return shelf(std::move(item)); }

    static inline int stops = 0, takes = 0;

private:
    text m_item;
};

class proxy {
public:
    explicit proxy(actor<shelf> to) : m_to(std::move(to)) {}
    task<std::string> read() const { return m_to.call<&shelf::read>(); }

private:
    actor<shelf> m_to;
};

task<void> spawn_with_object(actor_options options) {
    const std::string value = "first";
    const text item = co_await put(value);
    static_cast<void>(co_await spawn_actor<shelf>(options, item));
}

/// Spawns a shelf on peer 3 from an object of `owner`, and returns a handle for peer 0.
actor<shelf> spawn_shelf(driven_mesh& mesh, actor_options options, std::size_t owner = 0) {
    options.target = mesh.id(3);
    options.name = "shelf";
    mesh.run(owner, spawn_with_object(options));
    return mesh.run(0, find<shelf>("shelf")).value();
}

void check_stop_frees_objects(driven_mesh& mesh, const actor<shelf>& a) {
    mesh.run(0, a.stop());
    mesh.sim.run_for(references_expire);
    for (std::size_t i = 0; i < 3; ++i) CHECK(detail::objects::of(service_of<call_service>(*mesh.peers[i]))->size() == 0);
}

TEST_CASE("an actor restarts from an object that nothing else refers to", "[sim][actor]") {
    const std::size_t owner = GENERATE(0U, 3U);
    driven_mesh mesh(1, 4);
    const actor<shelf> a = spawn_shelf(mesh, {.restarts = 3}, owner);
    mesh.run(0, a.call<&shelf::store>("second"));
    mesh.sim.run_for(references_expire);
    mesh.kill(3);
    mesh.sim.run_for(references_expire);
    CHECK(mesh.run(0, a.call<&shelf::read>()) == "first");
    check_stop_frees_objects(mesh, a);
}

TEST_CASE("an object in an actor's state survives with the state", "[sim][actor]") {
    driven_mesh mesh(2, 4);
    actor<shelf> a;
    SECTION("crash") {
        a = spawn_shelf(mesh, {.replicas = 1});
        mesh.run(0, a.call<&shelf::store>("second"));
        mesh.kill(3);
    }
    SECTION("handoff") {
        a = spawn_shelf(mesh, {.restarts = 1});
        mesh.run(0, a.call<&shelf::store>("second"));
        bool has_left = false;
        mesh.peers[3]->start_leave([&has_left] { has_left = true; });
        REQUIRE(mesh.sim.run_until([&] { return has_left; }, 60s));
        mesh.peers[3]->close();
    }
    SECTION("passivation") {
        a = spawn_shelf(mesh, {.rests_after = 1s});
        mesh.run(0, a.call<&shelf::store>("second"));
        shelf::stops = 0;
        REQUIRE(mesh.sim.run_until([] { return shelf::stops == 1; }, 10s));
    }
    mesh.sim.run_for(references_expire);
    CHECK(mesh.run(0, a.call<&shelf::read>()) == "second");
    check_stop_frees_objects(mesh, a);
}

TEST_CASE("a reply with an object is repeated after a crash", "[sim][actor]") {
    driven_mesh mesh(3, 4);
    const actor<shelf> a = spawn_shelf(mesh, {.replicas = 1});
    mesh.run(0, a.call<&shelf::store>("second"));
    shelf::takes = 0;
    auto& taking = mesh.start(0, a.call<&shelf::take>());
    REQUIRE(mesh.sim.run_until([] { return shelf::takes == 1; }, 10s));
    const std::vector<sim::host_index> caller{0}, primary{3};
    mesh.sim.net().partition(caller, primary);
    mesh.sim.run_for(100ms);
    mesh.kill(3);
    REQUIRE_FALSE(taking.done());
    CHECK(mesh.run(0, read_text(mesh.finish(taking))) == "second");
    CHECK(shelf::takes == 1);
}

TEST_CASE("an unnamed actor lives as long as a restartable actor has it as an argument", "[sim][actor]") {
    driven_mesh mesh(4, 4);
    actor<shelf> inner = mesh.run(0, spawn_actor<shelf>(on(mesh.id(1))));
    mesh.run(0, inner.call<&shelf::store>("inner"));
    const actor<proxy> outer = mesh.run(0, spawn_actor<proxy>({.target = mesh.id(3), .restarts = 1}, inner));
    inner.release();
    shelf::stops = 0;
    mesh.kill(3);
    mesh.sim.run_for(references_expire);
    CHECK(mesh.run(0, outer.call<&proxy::read>()) == "inner");
    mesh.run(0, outer.stop());
    CHECK(mesh.sim.run_until([] { return shelf::stops == 1; }, references_expire));
}

}  // namespace covey_test_sim_actor_objects
