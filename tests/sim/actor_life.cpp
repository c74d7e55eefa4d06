// What an actor keeps when it is passivated, woken or moved.
#include <covey/covey.hpp>

#include <sim/driven_mesh.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_sim_actor_life {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using sim_test::driven_mesh;

/// What happens to peer 1.
enum class fate : std::uint8_t { stays, leaves, dies };

void apply(fate what, driven_mesh& mesh) {
    if (what == fate::dies) mesh.kill(1);
    if (what != fate::leaves) return;
    bool has_left = false;
    mesh.peers[1]->start_leave([&has_left] { has_left = true; });
    REQUIRE(mesh.sim.run_until([&] { return has_left; }, 60s));
    mesh.peers[1]->close();
}

// The peers of a simulation share these.
int flushed = 0, starts = 0;
bool is_down = false;

struct batcher {
    int batch = 0;
    void on_stop() { flushed += std::exchange(batch, 0); }
    void add(int amount) { batch += amount; }
};

/// Its state cannot be saved.
struct local_batcher {
    int* unsaved = nullptr;
    int batch = 0;
    void on_stop() { flushed += std::exchange(batch, 0); }
    void add(int amount) { batch += amount; }
};

template <class Batcher>
int flushed_by(const actor_options& given, fate what) {
    actor_options options = given;
    driven_mesh mesh(1, 4);
    flushed = 0;
    options.target = mesh.id(1);
    const actor<Batcher> one = mesh.run(0, spawn_actor<Batcher>(options));
    for (int round = 0; round < 3; ++round) {
        mesh.run(0, one.template call<&Batcher::add>(10));
        mesh.sim.run_for(4s);
        if (round == 0) apply(what, mesh);
    }
    mesh.run(0, one.stop());
    return flushed;
}

TEST_CASE("on_stop passes each item on once through passivations and moves", "[sim][actor]") {
    for (const fate what : {fate::stays, fate::leaves, fate::dies})
        CHECK(flushed_by<batcher>({.replicas = 1, .rests_after = 200ms}, what) == 30);
    CHECK(flushed_by<batcher>({.replicas = 1}, fate::leaves) == 30);
    CHECK(flushed_by<local_batcher>({.restarts = 1}, fate::leaves) == 30);
}

/// Its snapshot needs what on_stop releases.
struct releaser {
    static constexpr bool flushes_on_stop = false;
    std::unique_ptr<int> count = std::make_unique<int>(0);
    int snapshot() const { return *count; }
    static releaser restore(int state) { return {std::make_unique<int>(state)}; }
    void on_stop() {
        count.reset();
        ++flushed;
    }
    int add() const { return ++*count; }
};

TEST_CASE("an on_stop that only releases runs after the state is saved", "[sim][actor]") {
    driven_mesh mesh(1, 3);
    flushed = 0;
    const actor<releaser> one = mesh.run(0, spawn_actor<releaser>({.target = mesh.id(1), .restarts = 1, .rests_after = 200ms}));
    CHECK(mesh.run(0, one.call<&releaser::add>()) == 1);
    mesh.sim.run_for(4s);
    CHECK(mesh.run(0, one.call<&releaser::add>()) == 2);
    apply(fate::leaves, mesh);
    CHECK(flushed == 2);
    CHECK(mesh.run(0, one.call<&releaser::add>()) == 3);
}

class stored_counter {
public:
    static constexpr bool keeps_own_state = true;
    void on_start() { m_count = flushed; }
    void on_stop() const { flushed = m_count; }
    int add() { return ++m_count; }

private:
    int m_count = 0;
};

TEST_CASE("a virtual actor that keeps its own state stores it when it is passivated", "[sim][actor]") {
    driven_mesh mesh(1, 3);
    flushed = 0;
    const actor<stored_counter> one = mesh.run(0, get_actor<stored_counter>("key"));
    CHECK(mesh.run(0, one.call<&stored_counter::add>()) == 1);
    mesh.sim.run_for(70s);
    CHECK(flushed == 1);
    CHECK(mesh.run(0, one.call<&stored_counter::add>()) == 2);
}

struct session {
    bool is_open = false;
    int snapshot() const { return 0; }
    static session restore(int /*state*/) { return {}; }
    void on_start() {
        if (is_down) throw std::runtime_error("the database is down");
        is_open = true;
    }
    bool get() const { return is_open; }
};

TEST_CASE("an on_start that throws when the actor wakes runs again for the next call", "[sim][actor]") {
    driven_mesh mesh(1, 2);
    const actor<session> one = mesh.run(0, spawn_actor<session>({.name = "session", .rests_after = 200ms}));
    mesh.sim.run_for(4s);
    is_down = true;
    CHECK_THROWS_WITH(mesh.run(0, one.call<&session::get>()), Contains("is down"));
    is_down = false;
    CHECK(mesh.run(0, one.call<&session::get>()));
}

struct numbered {
    numbered() = default;
    explicit numbered(std::string given) : ballast(std::move(given)) {}
    template <class Archive>
    void serialize(Archive& archive) {
        archive(ballast, number);
    }

    std::string ballast;
    int number = 0;
    void on_start() { number = number != 0 ? number : ++starts; }
    int get() const { return number; }
};

TEST_CASE("a failover keeps what on_start has changed and a const method has returned", "[sim][actor]") {
    const std::string ballast(GENERATE(0U, 2U << 20), 'x');
    driven_mesh mesh(1, 4);
    const actor<numbered> one = mesh.run(0, spawn_actor<numbered>({.target = mesh.id(1), .replicas = 1}, ballast));
    const int before = mesh.run(0, one.call<&numbered::get>());
    mesh.kill(1);
    CHECK(mesh.run(0, one.call<&numbered::get>()) == before);
}

struct drawn {
    int number = ++starts;
    int get() const { return number; }
};

TEST_CASE("a failover keeps what the constructor has made and a const method has returned", "[sim][actor]") {
    driven_mesh mesh(1, 4);
    const actor<drawn> one = mesh.run(0, spawn_actor<drawn>({.target = mesh.id(1), .replicas = 1}));
    const int before = mesh.run(0, one.call<&drawn::get>());
    mesh.kill(1);
    CHECK(mesh.run(0, one.call<&drawn::get>()) == before);
}

struct cancelled_inside {
    int ticks = 0;
    void on_start(context& about) { background<cancelled_inside>(about).every<&cancelled_inside::tick>(100ms); }
    void tick() {
        if (++ticks == 2) throw stopped{};
    }
    int get() const { return ticks; }
    void fail() const { throw stopped{}; }
};

TEST_CASE("a method that lets stopped out fails its call, and does not end its timer", "[sim][actor]") {
    driven_mesh mesh(1, 2);
    const actor<cancelled_inside> one = mesh.run(0, spawn_actor<cancelled_inside>({.target = mesh.id(1), .restarts = 1}));
    CHECK_THROWS_WITH(mesh.run(0, one.call<&cancelled_inside::fail>()), Contains("was cancelled"));
    mesh.sim.run_for(1s);
    CHECK(mesh.run(0, one.call<&cancelled_inside::get>()) > 5);
}

class inbox {
public:
    task<int> next() const {
        while (m_items.empty()) co_await schedule_after(10ms);
        co_return std::exchange(m_items, {}).front();
    }
    void add(int item) { m_items.push_back(item); }
    using runs_beside = methods<&inbox::next>;

    int snapshot() const { return 0; }
    static inbox restore(int /*state*/) { return {}; }

private:
    mutable std::vector<int> m_items;
};

TEST_CASE("a long poll keeps a named actor awake, and ends when its caller gives up", "[sim][actor]") {
    const std::size_t holder = GENERATE(0U, 1U);
    driven_mesh mesh(1, 2);
    const actor<inbox> one = mesh.run(0, spawn_actor<inbox>({.target = mesh.id(holder), .name = "inbox", .rests_after = 200ms}));
    auto& polling = mesh.start(0, one.call<&inbox::next>());
    mesh.sim.run_for(10s);
    mesh.run(0, one.call<&inbox::add>(1));
    CHECK(mesh.finish(polling) == 1);

    CHECK(mesh.run(0, sim_test::error_of(timeout(one.call<&inbox::next>(), 100ms))) == errc::timed_out);
    mesh.run(0, one.call<&inbox::add>(2));
    mesh.sim.run_for(100ms);
    CHECK(mesh.run(0, one.call<&inbox::next>()) == 2);

    CHECK(mesh.run(0, sim_test::error_of(one.call_with<&inbox::next>({.deadline = 100ms}))) == errc::timed_out);
    mesh.run(0, one.stop());
}

struct archive {
    std::string bytes;
    std::size_t fill(std::size_t size) { return bytes.assign(size, 'x').size(); }
    std::size_t size() const { return bytes.size(); }
};

TEST_CASE("a state that takes seconds to send is replicated, and survives its peer", "[sim][actor]") {
    constexpr std::size_t size = 2 << 20;
    driven_mesh mesh(1, 3, nullptr, [](sim::network& net) { net.set_faults({.bandwidth = 1'000'000}); });
    const actor<archive> one = mesh.run(0, spawn_actor<archive>({.target = mesh.id(1), .replicas = 2}));
    CHECK(mesh.run(0, one.call<&archive::fill>(size)) == size);
    apply(GENERATE(fate::leaves, fate::dies), mesh);
    CHECK(mesh.run(0, one.call<&archive::size>()) == size);
}

struct tally {
    int count = 0;
    int add(int amount) { return count += amount; }
};

TEST_CASE("a supervisor counts the death of a peer as a failure, but not its leaving", "[sim][actor]") {
    const fate what = GENERATE(fate::leaves, fate::dies);
    driven_mesh mesh(1, 4);
    supervisor family({.strategy = restart_strategy::all_for_one, .restarts = what == fate::dies ? 1U : 0U});
    std::vector<actor<tally>> all;
    for (const peer_id where : {mesh.id(1), mesh.id(0)}) {
        all.push_back(mesh.run(0, family.spawn<tally>({.target = where})));
        mesh.run(0, all.back().call<&tally::add>(5));
    }
    auto& running = mesh.start(0, family.run());
    apply(what, mesh);
    mesh.sim.run_for(40s);
    REQUIRE_FALSE(running.done());
    for (const actor<tally>& each : all) {
        CHECK(mesh.run(0, each.call<&tally::add>(0)) == (what == fate::dies ? 0 : 5));
    }
    for (const actor<tally>& each : all) mesh.run(0, each.stop());
    mesh.finish(running);
}

}  // namespace covey_test_sim_actor_life
