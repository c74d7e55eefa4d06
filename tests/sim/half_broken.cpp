// Peers that are paused beyond the failure timeout, cut off in one direction, or behind a firewall. Every kind of work runs meanwhile.
// No result may be wrong, all work must finish after healing, and every resource, actor and object must be released in the end.
//
// COVEY_SIM_SEED=17 runs one seed, COVEY_SIM_SEEDS=500 so many; COVEY_SIM_FAULTS='at 1s for 9s pause 2' replaces what would be drawn.
#include <covey/actor/lease.hpp>
#include <covey/actor/pool.hpp>
#include <covey/actor/supervisor.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/covey.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/place/gang.hpp>
#include <covey/place/team.hpp>
#include <covey/serve.hpp>
#include <support/sim/chaos.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <cstdint>
#include <cstdlib>
#include <numeric>
#include <set>
#include <string>
#include <vector>

namespace covey_test_sim_half_broken {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::error_of;

int live_workers = 0;

struct worker {
    worker() noexcept { ++live_workers; }
    worker(const worker&) = delete;
    worker& operator=(const worker&) = delete;
    ~worker() { --live_workers; }

    int count() { return ++calls; }
    int twice(int n) const { return 2 * n; }

    int calls = 0;
};

using blob = std::vector<std::uint32_t>;

task<object<blob>> make_blob(std::uint32_t size) {
    blob values(size);
    std::iota(values.begin(), values.end(), size);
    co_return co_await put(values);
}

task<bool> is_intact(object<blob> handle, std::uint32_t size) {
    const object_view<blob> view = co_await handle.get();
    std::uint32_t expected = size;
    if (view->size() != size) co_return false;
    co_return std::all_of(view->begin(), view->end(), [&expected](std::uint32_t n) { return n == expected++; });
}

task<void> rest(duration span) { co_await schedule_after(span); }

task<int> slow_square(int n) {
    co_await schedule_after(200ms);
    co_return n* n;
}

/// Returns the number of steps in which the ranks agreed.
task<int> count_steps(team& mine) {
    int steps = 0;
    co_await mine.restore(steps);
    const cpu_group ranks = co_await mine.join();
    while (steps < 3) {
        std::vector<int> sums{steps};
        co_await ranks.all_reduce(sums, sum);
        if (sums[0] != steps * static_cast<int>(ranks.size())) co_return -1;
        co_await schedule_after(500ms);
        co_await mine.commit(ranks, ++steps);
    }
    co_return steps;
}

/// Each kind of work has a resource of its own, so that one leaked unit keeps its last round from finishing.
void offer_resources(std::size_t, peer_config& config) {
    config.resources = {{"actor", 1}, {"pool", 1}, {"serve", 1}, {"gang", 1}, {"team", 1}, {"named", 100}};
}

struct scene : sim_test::driven_mesh, sim::fault_world {
    scene(
        std::uint64_t seed, std::size_t size, function_ref<void(sim::network&)> prepare = [](sim::network&) {})
        : driven_mesh(seed, size, offer_resources, prepare) {
        for (const auto& each : peers) ids.push_back(each->id());
    }

    sim::network& net() override { return sim.net(); }
    time_point now() const override { return sim.now(); }
    void call_after(duration delay, unique_function<void()> what) override { sim.call_after(delay, std::move(what)); }
    void pause(sim::host_index h, duration span) override { sim.suspend(sim.at(h), span); }
    // No other faults are drawn.
    void kill(sim::host_index) override {}
    void start(sim::host_index, sim::comeback) override {}
    void leave(sim::host_index) override {}
    void slow(sim::host_index, duration) override {}
    void set_drift(sim::host_index, std::int64_t) override {}
    void step_clock(sim::host_index, duration) override {}
    void set_table_digest(sim::host_index, std::uint64_t) override {}
    void forge(sim::host_index) override {}
    using driven_mesh::start;

    bool agrees() const {
        return std::ranges::all_of(peers, [this](const auto& each) { return each->members().size() == peers.size(); });
    }
    /// Runs until `done`, which is too costly to ask after every event.
    bool wait_for(function_ref<bool()> done, duration limit) {
        for (const time_point end = sim.now() + limit; !done() && sim.now() < end;) sim.run_for(250ms);
        return done();
    }
    /// Pauses a peer, and runs until the others have declared it dead.
    void lose(sim::host_index h, duration span) {
        back_at = sim.now() + span;
        pause(h, span);
        REQUIRE(wait_for([&] { return peers[h == 0 ? 1 : 0]->members().size() < peers.size(); }, span));
    }
    void wait_for_return() {
        sim.run_for(back_at - sim.now());
        REQUIRE(wait_for([this] { return agrees(); }, 30s));
    }

    /// Returns what the peers still hold, in words.
    std::string held() const {
        std::string all = live_workers != 0 ? std::to_string(live_workers) + " actors; " : "";
        for (std::size_t i = 0; i < peers.size(); ++i) {
            call_service& calls = service_of<call_service>(*peers[i]);
            for (const auto& each : calls.records().resources.entries()) all += each.what.text() + " on h" + std::to_string(i) + "; ";
            if (const std::size_t n = detail::objects::of(calls)->size())
                all += std::to_string(n) + " objects on h" + std::to_string(i) + "; ";
        }
        return all;
    }
    std::string held_after(duration limit) {
        wait_for([this] { return held().empty(); }, limit);
        return held();
    }
    std::uint32_t size() const { return static_cast<std::uint32_t>(peers.size()); }

    std::vector<peer_id> ids;
    time_point back_at{};
};

/// Rounds of every kind of work. With `is_healthy`, a round uses every peer and must not fail.
struct workload {
    explicit workload(scene& of) : s(of) {
        pool = s.run(pool_owner, spawn_pool<worker>({.min_instances = s.size(), .resources = "pool=1"}));
        service = s.run(service_owner, serve::deploy<worker>({.min_instances = s.size(), .resources = "serve=1", .idempotent = true}));
    }

    std::size_t any() { return static_cast<std::size_t>(s.sim.random().below(s.size())); }
    void expect(bool is_right, const char* what) {
        if (!is_right) failure += std::string("wrong result of ") + what + "; ";
    }

    task<void> use_map() {
        const std::vector<int> inputs{1, 2, 3, 4, 5, 6, 7, 8, 9, 10};
        const std::vector<int> squares = co_await map(inputs, fn<slow_square>);
        expect(std::ranges::equal(inputs, squares, [](int n, int square) { return n * n == square; }), "map");
    }
    task<void> use_objects() {
        const std::uint32_t size = s.sim.random().chance(0.1) ? 20'000 : 10;
        std::vector<object<blob>> all;
        all.reserve(s.ids.size());
        for (const peer_id each : s.ids) all.push_back(co_await remote(on(each), fn<make_blob>, size));
        co_await schedule_after(2s);
        for (const object<blob>& each : all) expect(co_await remote(on(s.ids[any()]), fn<is_intact>, each, size), "an object");
    }
    task<void> use_actors() {
        std::vector<actor<worker>> all;
        all.reserve(s.ids.size());
        for (const peer_id each : s.ids) all.push_back(co_await spawn_actor<worker>({.target = each, .resources = "actor=1"}));
        for (int n = 1; n <= 3; ++n) {
            for (const actor<worker>& each : all) expect(co_await each.call<&worker::count>() == n, "an actor");
            co_await schedule_after(1s);
        }
    }
    task<void> use_named() {
        const std::string name = names.emplace_back("worker " + std::to_string(names.size()));
        const actor_options options{
            .target = s.ids[any()], .resources = "named=1", .name = name, .restarts = static_cast<std::uint32_t>(s.sim.random().below(2))};
        const actor<worker> named = co_await spawn_actor<worker>(options);
        co_await schedule_after(2s);
        expect(co_await named.call<&worker::twice>(4) == 8, "a named actor");
        co_await named.stop();
    }
    task<void> use_supervisor() {
        supervisor family;
        const actor<worker> child = co_await family.spawn<worker>({.target = s.ids[any()], .resources = "named=1"});
        co_await when_any(family.run(), rest(4s));
        expect(co_await child.call<&worker::twice>(5) == 10, "a supervised actor");
    }
    task<void> use_lease() {
        const lease held = co_await hold_lease("lease", std::span(s.ids).first((s.size() - 1) | 1U));
        expect(held.token() > std::exchange(last_token, held.token()), "a lease");
    }
    task<void> use_pool() {
        if (is_healthy) {
            while (pool.statistics().ready != s.size()) co_await schedule_after(500ms);
        }
        expect(co_await pool.call_with<&worker::twice>({.idempotent = true}, 6) == 12, "a pool");
    }
    task<void> use_service() {
        while (is_healthy) {
            const serve::deployment_status now = co_await service.status();
            if (now.ready == s.size()) break;
            co_await schedule_after(500ms);
        }
        expect(co_await service.call<&worker::twice>(7) == 14, "a service");
    }
    task<void> use_gang() {
        const gang all = co_await make_gang(is_healthy ? s.size() : 1 + any(), {.resources = "gang=1"});
        co_await schedule_after(2s);
        for (std::size_t i = 0; i < all.size(); ++i) expect(co_await remote(all.at(i), fn<slow_square>, 3) == 9, "a gang");
    }
    task<void> use_team() {
        const team_options options{.least = is_healthy ? s.size() : 1, .resources = "team=1"};
        expect(co_await run_team(options, fn<count_steps>) == 3, "a team");
    }

    struct kind {
        const char* name;
        task<void> (workload::*round)();
        std::size_t owner;
    };
    task<void> repeat(kind what) {
        do {
            const bool must_succeed = is_healthy;
            try {
                co_await (this->*what.round)();
            } catch (const std::exception& e) {
                if (must_succeed) failure += std::string(what.name) + " failed in a healthy mesh: " + e.what() + "; ";
            }
            co_await schedule_after(500ms);
        } while (goes_on);
    }
    void start() {
        running.clear();
        for (const kind& each : kinds) running.push_back(&s.start(each.owner, repeat(each)));
    }
    /// Lets the rounds end, and notes those that do not.
    void finish() {
        goes_on = false;
        s.wait_for([this] { return std::ranges::all_of(running, [](const auto* each) { return each->done(); }); }, 240s);
        for (std::size_t i = 0; i < kinds.size(); ++i) {
            if (!running[i]->done()) failure += std::string(kinds[i].name) + " is stuck; ";
        }
    }

    /// A name stays taken if its round failed before `stop`, or if the other side of a partition restarted its actor.
    task<void> stop_named() {
        for (const std::string& name : names) {
            const std::optional<actor<worker>> found = co_await find<worker>(name);
            if (found) co_await found->stop();
        }
    }

    /// Runs one round of each kind on a healthy mesh, and releases everything. Returns what went wrong.
    std::string verify() {
        is_healthy = true;
        if (failure.empty()) start();
        if (failure.empty()) finish();
        if (!failure.empty()) return failure;
        s.run(0, stop_named());
        s.run(pool_owner, std::exchange(pool, {}).stop());
        s.run(service_owner, service.stop());
        const std::string leaked = s.held_after(180s);
        return leaked.empty() ? leaked : "leaked: " + leaked;
    }

    scene& s;
    const std::size_t pool_owner = any();
    const std::size_t service_owner = any();
    const std::vector<kind> kinds{{"map", &workload::use_map, any()},          {"objects", &workload::use_objects, any()},
                                  {"actors", &workload::use_actors, any()},    {"a named actor", &workload::use_named, any()},
                                  {"a lease", &workload::use_lease, any()},    {"a supervisor", &workload::use_supervisor, any()},
                                  {"a pool", &workload::use_pool, pool_owner}, {"a service", &workload::use_service, service_owner},
                                  {"a gang", &workload::use_gang, any()},      {"a team", &workload::use_team, any()}};
    actor_pool<worker> pool;
    serve::service<worker> service;
    std::vector<sim_test::started<void>*> running;
    std::vector<std::string> names;
    std::uint64_t last_token = 0;
    std::string failure;
    bool goes_on = false;
    bool is_healthy = false;
};

/// Closes the peers before the workload goes, whose rounds may be stuck.
struct closer {
    ~closer() {
        for (const auto& each : s.peers) each->close();
        s.sim.run_for(5s);
    }
    scene& s;
};

sim::fault_schedule faults_of(std::uint64_t seed, sim::host_index hosts, duration length) {
    if (const char* given = std::getenv("COVEY_SIM_FAULTS")) return sim::parse_schedule(given);
    using enum sim::fault_kind;
    const std::uint32_t wanted = sim::fault_bit(pause) | sim::fault_bit(cut) | sim::fault_bit(isolate) | sim::fault_bit(partition) |
                                 sim::fault_bit(firewall) | sim::fault_bit(reject);
    sim::fault_schedule faults;
    for (std::uint64_t draw = seed; faults.empty(); draw = mix64(draw + 1))
        faults =
            sim::draw_schedule(draw, {.hosts = hosts, .length = length, .faults_max = 6, .without = ~wanted, .max_firewall_faults = 2});
    return faults;
}

TEST_CASE("work finishes and reservations return after pauses and one-way faults", "[sim][peers][chaos]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 2 : 12, [](std::uint64_t seed) {
        const auto hosts = static_cast<sim::host_index>(2 + seed % 4);
        const duration length = seed % 5 == 0 ? 150s : 45s;  // the longer one outlasts the time for which names and references are kept
        const sim::fault_schedule faults = faults_of(seed, hosts, length);
        INFO("COVEY_SIM_SEED=" << seed << " COVEY_SIM_FAULTS='" << to_string(faults) << "'");
        live_workers = 0;
        scene s(seed, hosts);
        workload work(s);
        const closer at_end{s};
        sim::fault_player player(s, faults, length);
        work.goes_on = true;
        work.start();
        player.begin();
        s.sim.run_for(length);
        player.heal();
        if (!s.wait_for([&s] { return s.agrees(); }, 120s)) work.failure += "no agreement; ";
        s.sim.run_for(net::link_config{}.silence_max);  // until links that stood still are closed
        work.finish();
        CHECK_THAT(work.verify(), Catch::Equals(""));
    });
}

TEST_CASE("all kinds of work run while peers accept no connections", "[sim][peers][firewall]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 3 : 12, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        live_workers = 0;
        // One to three of five. The firewall passes replies for a while, at once only, or no datagram at all.
        const auto hidden = static_cast<sim::host_index>(1 + seed % 3);
        const duration window = std::array<duration, 4>{30s, 30s, 100ms, 0s}[seed / 3 % 4];
        const bool refuses = seed / 3 % 4 == 1;
        scene s(seed, 5, [&](sim::network& net) {
            for (sim::host_index h = 5 - hidden; h < 5; ++h) net.firewall(h, window, refuses);
        });
        s.sim.run_for(10s);
        workload work(s);
        const closer at_end{s};
        CHECK_THAT(work.verify(), Catch::Equals(""));
    });
}

// ---- one kind at a time

TEST_CASE("a pool replaces an instance whose peer was paused and has returned", "[sim][actor][pool]") {
    live_workers = 0;
    scene s(1, 2);
    actor_pool<worker> pool = s.run(0, spawn_pool<worker>({.min_instances = 2, .resources = "pool=1"}));
    std::vector<actor<worker>> other_handles;
    if (GENERATE(false, true)) other_handles = pool.instances();
    s.lose(1, GENERATE(10s, 200s));
    s.wait_for_return();
    CHECK(s.wait_for([&] { return pool.statistics().ready == 2; }, 5s));
    CHECK(live_workers == 2);
    other_handles.clear();
    s.run(0, std::exchange(pool, {}).stop());
    CHECK_THAT(s.held_after(5s), Catch::Equals(""));
}

TEST_CASE("a service replaces an instance whose peer was paused and has returned", "[sim][serve]") {
    live_workers = 0;
    scene s(1, 3);
    const auto service = s.run(0, serve::deploy<worker>({.min_instances = 3, .resources = "serve=1"}));
    s.lose(GENERATE(0U, 1U, 2U), 10s);
    s.wait_for_return();
    s.sim.run_for(10s);
    CHECK(s.run(0, service.status()).ready == 3);
    CHECK(live_workers == 3);
    s.run(0, service.stop());
    CHECK_THAT(s.held_after(5s), Catch::Equals(""));
}

TEST_CASE("handles that are dropped while their owner is paused are released on its return", "[sim][object][actor]") {
    live_workers = 0;
    scene s(1, 3);
    object<blob> with_copies = s.run(0, put(blob(10), {.replicas = 2}));
    object<blob> data = s.run(0, remote(on(s.id(1)), fn<make_blob>, std::uint32_t{10}));
    actor<worker> plain = s.run(0, spawn_actor<worker>({.target = s.id(1), .resources = "actor=1"}));
    s.sim.run_for(2s);
    s.lose(1, 20s);
    s.sim.run_for(GENERATE(0s, 5s));
    with_copies = {};
    data = {};
    plain = {};
    s.wait_for_return();
    CHECK_THAT(s.held_after(5s), Catch::Equals(""));
}

TEST_CASE("the handles of a paused peer count again after its return", "[sim][object][actor]") {
    live_workers = 0;
    scene s(1, 2);
    const bool outlasts_grace = GENERATE(false, true);
    actor<worker> plain = s.run(1, spawn_actor<worker>({.target = s.id(0), .resources = "actor=1"}));
    // During the longer pause another reference keeps the actor.
    auto at_owner = detail::objects::of(service_of<call_service>(*s.peers[0]))->find(detail::id_of(*plain.as_object()));
    if (!outlasts_grace) at_owner = {};
    s.sim.run_for(2s);
    s.lose(1, outlasts_grace ? 60s : 15s);
    s.wait_for_return();
    s.sim.run_for(5s);
    at_owner = {};
    s.sim.run_for(60s);
    CHECK(s.run(1, plain.call<&worker::count>()) == 1);
    plain = {};
    CHECK_THAT(s.held_after(5s), Catch::Equals(""));
}

TEST_CASE("a named actor that is stopped while its peer is paused does not come back", "[sim][actor][names]") {
    live_workers = 0;
    scene s(1, GENERATE(2U, 4U));
    const actor_options options{.target = s.id(1), .resources = "named=1", .name = "worker", .restarts = GENERATE(0U, 1U)};
    const actor<worker> named = s.run(0, spawn_actor<worker>(options));
    s.lose(1, 400s);
    s.sim.run_for(GENERATE(2s, 100s));
    CHECK_FALSE(s.run(0, error_of(named.stop())));
    s.wait_for_return();
    CHECK_THAT(s.held_after(10s), Catch::Equals(""));
    CHECK_FALSE(s.run(0, find<worker>("worker")));
    CHECK(s.run(0, s.run(0, spawn_actor<worker>(options)).call<&worker::count>()) == 1);
}

TEST_CASE("a majority gives up a named actor for good, and a minority does not", "[sim][actor][names]") {
    live_workers = 0;
    scene s(1, 3);
    const actor<worker> named = s.run(0, spawn_actor<worker>({.target = s.id(1), .resources = "named=1", .name = "worker"}));
    const sim::host_index isolated = GENERATE(1U, 2U);
    s.net().isolate(isolated);
    s.sim.run_for(GENERATE(55s, 200s));
    s.net().heal();
    REQUIRE(s.wait_for([&s] { return s.agrees(); }, 30s));
    s.sim.run_for(30s);
    CHECK(live_workers == (isolated == 1 ? 0 : 1));
    CHECK(s.run(2, find<worker>("worker")).has_value() == (isolated != 1));
}

TEST_CASE("of two instances of a name one ends after a long partition of two peers", "[sim][actor][names]") {
    live_workers = 0;
    scene s(1, 2);
    const actor<worker> named = s.run(0, spawn_actor<worker>({.target = s.id(1), .name = "worker", .restarts = 1}));
    s.net().isolate(1);
    s.sim.run_for(200s);
    REQUIRE(live_workers == 2);
    s.net().heal();
    CHECK(s.wait_for([] { return live_workers == 1; }, 40s));
}

TEST_CASE("the slots of a gang return when its owner or a host is paused", "[sim][place][gang]") {
    scene s(1, 3);
    live_workers = 0;
    const gang lost = s.run(0, make_gang(3, {.resources = "gang=1"}));
    const sim::host_index paused = GENERATE(0U, 1U);
    s.lose(paused, 10s);
    s.wait_for_return();
    const std::size_t freed = paused == 0 ? 2 : 1;  // the owner keeps the slot on its own peer
    CHECK(s.run(2, make_gang(freed, {.deadline = 2s, .resources = "gang=1"})).size() == freed);
}

}  // namespace covey_test_sim_half_broken
