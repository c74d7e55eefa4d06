// Requests that wait for new nodes, the demand that they make, and peers that leave within a time limit.
#include <covey/call/detail/node_types.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/covey.hpp>
#include <covey/place/gang.hpp>
#include <covey/place/team.hpp>
#include <covey/serve.hpp>

#include <catch2/catch.hpp>
#include <support/map_simulation.hpp>

namespace covey_test_sim_demand {

using namespace covey;
using namespace std::chrono_literals;
using covey_test::hold_worker_for;
using covey_test::map_simulation;

int identity(int value) { return value; }
task<int> hold_seconds(int seconds) {
    co_await hold_worker_for(seconds * 1s);
    co_return seconds;
}
stream<int> one_item() { co_yield 1; }
task<int> read_one(call_options options) {
    stream<int> items = remote_stream(options, fn<one_item>);
    const std::optional<int> item = co_await items.next();
    co_return item.value_or(0);
}
task<int> rank_count(team& members) { co_return static_cast<int>(members.size()); }

struct tally {
    int count = 0;
    int add(int n) { return count += n; }
};

template <class T>
task<void> ignore_result(task<T> work) {
    static_cast<void>(co_await std::move(work));
}

/// One peer without a GPU, to which up to three nodes with one GPU each could be added.
struct scalable_mesh : map_simulation {
    scalable_mesh() : map_simulation(1) {
        peers[0]->set_node_types(detail::parse_node_types("small:cpus=1;gpu:cpus=1,gpus=1,max=3,resource.seats=2,label.zone=a"));
    }
    void add_gpu_node() {
        peer_config config;
        config.gpus = 1;
        config.resources = {{"seats", 2}};
        config.labels = {{"zone", "a"}, {"node-type", "gpu"}};
        add(std::move(config));
    }
    /// Returns the only demand of the first peer.
    demand only_demand() {
        const std::vector<demand> all = peers[0]->demand();
        REQUIRE(all.size() == 1);
        return all.front();
    }
    /// The request waits longer than for any replacement, says why, and ends once the nodes have joined.
    template <class T>
    demand waits_for_nodes(task<T> request, int nodes) {
        auto& running = start(ignore_result(std::move(request)));
        sim.run_for(2min);
        REQUIRE_FALSE(running.is_done());
        const std::vector<waiting_calls> reasons = peers[0]->why();
        CHECK(std::any_of(reasons.begin(), reasons.end(),
                          [](const auto& each) { return each.text.find("of type gpu") != std::string::npos; }));
        demand waiting = only_demand();
        CHECK(waiting.longest_ns > duration(100s).count());
        for (int i = 0; i < nodes; ++i) add_gpu_node();
        running.finish();
        CHECK(peers[0]->demand().empty());
        return waiting;
    }
    template <class T>
    bool fails_at_once(task<T> request) {
        const time_point began = sim.now();
        try {
            start(ignore_result(std::move(request))).finish();
        } catch (const error& e) {
            return e.code() == errc::no_such_resources && sim.now() - began < 1s;
        }
        return false;
    }
};

TEST_CASE("node types are read from text", "[demand]") {
    const node_type odd{"a b;c", 8, 2, 4096, {{"seats", 3}}, {{"zone", "x=1,y:2%"}, {"empty", ""}}, 5};
    const std::vector<node_type> types{odd, {.name = "plain"}};
    CHECK(detail::parse_node_types(detail::format_node_types(types)) == types);
    CHECK(detail::parse_node_types(" ; ").empty());
    for (const char* const bad : {"cpus=1", ":cpus=1", "a:cpus", "a:cpus=-1", "a:gpus=70000", "a:cores=1", "a:label.=x", "a%4:cpus=1"})
        CHECK_THROWS_WITH(detail::parse_node_types(bad), Catch::Contains("COVEY_NODE_TYPES"));
}

TEST_CASE_METHOD(scalable_mesh, "a request that a node type could meet waits for it", "[demand]") {
    SECTION("a call") {
        const demand d = waits_for_nodes(remote({.gpus = 0.5, .resources = "seats=2", .where = "zone=a,disk!=slow"}, fn<identity>, 1), 1);
        CHECK((d.from == demand::source::call && d.count == 1 && d.gpus == 0.5 && d.cores == 0));
        CHECK_THAT(d.function, Catch::Contains("identity"));
        CHECK((d.resources.at("seats") == 2 && d.labels.at("zone") == "a" && d.not_labels.find("disk")->second == "slow"));
    }
    SECTION("a stream") { CHECK(waits_for_nodes(read_one({.gpus = 1}), 1).gpus == 1); }
    SECTION("a stream with labels only") { CHECK(waits_for_nodes(read_one({.where = "node-type=gpu"}), 1).cores == 1); }
    SECTION("an actor") { CHECK(waits_for_nodes(spawn_actor<tally>({.gpus = 1}), 1).from == demand::source::actor); }
    SECTION("a named actor") { CHECK(waits_for_nodes(spawn_actor<tally>({.gpus = 1, .name = "t"}), 1).from == demand::source::actor); }
    SECTION("a deployment") {
        const demand d = waits_for_nodes(serve::deploy<tally>({.name = "d", .min_instances = 2, .max_instances = 2, .gpus = 1}), 2);
        CHECK((d.from == demand::source::actor && d.count == 2 && d.gpus == 1));
    }
    SECTION("a gang counts its missing slots") {
        add_gpu_node();
        const demand d = waits_for_nodes(make_gang(3, {.layout = gang_layout::strict_spread, .gpus = 1}), 2);
        CHECK((d.from == demand::source::gang && d.count == 2 && d.hosts == demand::layout::separate_hosts));
    }
    SECTION("a team") { CHECK(waits_for_nodes(run_team({.least = 2, .gpus = 1}, fn<rank_count>), 2).count == 2); }
}

TEST_CASE_METHOD(scalable_mesh, "calls keep waiting for nodes while the first one takes no work", "[demand]") {
    auto& running = start(map(std::vector<int>(3, 100), fn<hold_seconds>, {.gpus = 1}));
    sim.run_for(1s);
    add_gpu_node();
    std::atomic<bool>& refuses_work = detail::calls_of(peers[1]->root_context()).records().leaves;
    refuses_work = true;
    sim.run_for(5s);
    REQUIRE(peers[0]->mesh_view()->members.size() == 2);
    CHECK(only_demand().count == 3);
    refuses_work = false;
    sim.run_for(5s);
    for (int i = 0; i < 2; ++i) add_gpu_node();
    const time_point began = sim.now();
    running.finish();
    CHECK(sim.now() - began < 150s);
}

TEST_CASE_METHOD(scalable_mesh, "a request that no node type could meet fails at once", "[demand]") {
    CHECK(fails_at_once(remote({.gpus = 2}, fn<identity>, 1)));
    CHECK(fails_at_once(remote({.gpus = 1, .where = "zone!=a"}, fn<identity>, 1)));
    CHECK(fails_at_once(remote({.where = "zone=a,zone=b"}, fn<identity>, 1)));
    CHECK(fails_at_once(remote({.resources = "seats=3"}, fn<identity>, 1)));
    CHECK(fails_at_once(remote(on(peers[0]->id(), {.gpus = 1}), fn<identity>, 1)));
    CHECK(fails_at_once(spawn_actor<tally>({.cores = 2})));
    CHECK(fails_at_once(make_gang(2, {.layout = gang_layout::strict_pack, .gpus = 1})));
    CHECK(fails_at_once(run_team({.least = 4, .gpus = 1}, fn<rank_count>)));
    add_gpu_node();  // it counts against `max`
    grow_to(2);
    CHECK(fails_at_once(make_gang(4, {.gpus = 1})));
}

TEST_CASE_METHOD(scalable_mesh, "a request stops waiting at its deadline, or when its node type is withdrawn", "[demand]") {
    CHECK_THROWS_WITH(start(remote({.deadline = 1min, .gpus = 1}, fn<identity>, 1)).finish(), Catch::Contains("within the deadline"));
    auto& waiting = start(remote({.gpus = 1}, fn<identity>, 1));
    sim.run_for(1min);
    peers[0]->set_node_types({});
    CHECK_THROWS_WITH(waiting.finish(), Catch::Contains("the mesh has none"));
    CHECK(peers[0]->demand().empty());
}

TEST_CASE_METHOD(scalable_mesh, "the demand of a map has all its inputs, and is a metric", "[demand]") {
    auto& running = start(map(std::vector<int>(100, 1), fn<hold_seconds>));
    sim.run_for(500ms);
    std::uint64_t count = 0;
    const std::vector<demand> all = peers[0]->demand();
    for (const demand& each : all) count += each.cores == 1 ? each.count : 0;
    CHECK(count == 99);  // one runs

    const metrics::snapshot values = start(peers[0]->metrics_of(peers[0]->id())).finish();
    const auto family = std::find_if(values.families.begin(), values.families.end(),
                                     [](const metrics::family& each) { return each.name == "covey_demand_requests"; });
    REQUIRE(family != values.families.end());
    CHECK(family->samples.size() == 2);
    running.finish();
    CHECK(peers[0]->demand().empty());
}

/// The last of 1,000 inputs takes a minute, and holds no worker.
task<int> sleep_by_input(int input) {
    co_await schedule_after(input == 999 ? duration(1min) : duration(30ms));
    co_return input;
}

TEST_CASE_METHOD(scalable_mesh, "a map that only waits for its last call has no demand", "[demand]") {
    auto& running = start(map(std::views::iota(0, 1000), fn<sleep_by_input>));
    sim.run_for(50s);
    REQUIRE_FALSE(running.is_done());
    CHECK(peers[0]->demand().empty());
    running.finish();
}

int starts = 0;
/// Takes an hour on its first peer, and no time on the next.
task<int> slow_at_first() {
    if (++starts == 1) co_await schedule_after(1h);
    co_return starts;
}

TEST_CASE("a peer with a time limit hands over in time", "[demand][leave]") {
    map_simulation mesh(3);
    peer& leaving = *mesh.peers[1];
    const auto make_bytes = [] { return std::vector<char>(300'000, 7); };
    const object<std::vector<char>> bytes = mesh.start(remote_object(on(leaving.id()), make_bytes)).finish();
    const actor<tally> counter = mesh.start(spawn_actor<tally>({.target = leaving.id(), .name = "t", .restarts = 1})).finish();
    CHECK(mesh.start(counter.call<&tally::add>(5)).finish() == 5);
    const auto leaves_in_time = [&] {
        bool has_left = false;
        leaving.start_leave([&has_left] { has_left = true; }, 8s);
        REQUIRE(mesh.sim.run_until([&] { return has_left; }, 8s));
        leaving.close();
    };

    SECTION("a long call is retried elsewhere") {
        starts = 0;
        const std::vector<peer_id> others{leaving.id(), mesh.peers[2]->id()};
        mesh.sim.at(2).hold_worker(1s);
        auto& call = mesh.start(remote(on_any_of(others), fn<slow_at_first>));
        mesh.sim.run_for(500ms);
        REQUIRE(starts == 1);
        leaves_in_time();
        CHECK(call.finish() == 2);
        CHECK(mesh.start(counter.call<&tally::add>(1)).finish() == 6);
    }
    SECTION("objects move while a function holds the worker") {
        mesh.sim.at(1).hold_worker(20s);
        leaves_in_time();
    }
    CHECK(mesh.start(bytes.get()).finish()->size() == 300'000);
}

}  // namespace covey_test_sim_demand
