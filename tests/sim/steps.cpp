// Steps of a few calls on whole peers, in virtual time: how fast they spread, and what faults do to them.
#include "started.hpp"
#include "support.hpp"

#include <covey/covey.hpp>

#include <support/map_simulation.hpp>

#include <algorithm>
#include <map>
#include <numeric>
#include <set>

namespace covey_test_sim_steps {

using namespace covey;
using namespace std::chrono_literals;
using mesh_of = covey_test::map_simulation;

/// The peers on which each call has started.
std::map<int, std::vector<peer_id>> starts;
int last_call = 0;

struct order {
    int number = 0;
    int microseconds = 0;
};

task<int> work(context& ctx, order what) {
    starts[what.number].push_back(ctx.self());
    co_await covey_test::hold_worker_for(std::chrono::microseconds(what.microseconds));
    co_return what.number;
}
// NOLINTNEXTLINE(performance-unnecessary-value-param): a remote function owns its arguments
task<int> work_after(context& ctx, order what, std::vector<int>) { return work(ctx, what); }

enum class way : std::uint8_t { named, remote, map, spawn, cores, label, dataflow };
constexpr std::array unnamed_ways{way::remote, way::map, way::spawn, way::cores, way::label, way::dataflow};

struct plan {
    way how = way::remote;
    std::size_t width = 1;
    int microseconds = 10'000;
    int steps = 1;
    int retries = -1;
};

task<std::vector<int>> run_step(plan what, std::vector<order> orders, std::vector<object_future<int>>* row) {
    call_options options{.retries = what.retries};
    std::vector<int> results;
    if (what.how == way::map) co_return co_await map(orders, fn<work>, {.retries = options.retries_of(true)});
    if (what.how == way::spawn) {
        std::vector<future<int>> calls;
        calls.reserve(orders.size());
        for (const order each : orders) calls.push_back(spawn(options, fn<work>, each));
        for (future<int>& each : calls) results.push_back(co_await std::move(each));
        co_return results;
    }
    if (what.how == way::dataflow) {
        std::vector<object_future<int>> next;
        next.reserve(orders.size());
        for (const order each : orders) next.push_back(spawn_object(options, fn<work_after>, each, *row));
        row->swap(next);
        for (const object_future<int>& each : *row) results.push_back(co_await each.get());
        co_return results;
    }
    const task_context& here = co_await get_context();
    const std::vector<peer_id> peers = detail::calls_of(here).in_reach();
    if (what.how == way::cores) options.cores = 1;
    if (what.how == way::label) options.where = "zone!=none";
    std::vector<task<int>> calls;
    for (const order each : orders) {
        if (what.how == way::named) options.target = peers[calls.size() % peers.size()];
        calls.push_back(remote(options, fn<work>, each));
    }
    co_return co_await when_all(std::move(calls));
}

/// Returns the time of the longest step.
task<duration> run_steps(plan what) {
    const task_context& here = co_await get_context();
    std::vector<object_future<int>> row;
    duration longest{};
    for (int step = 0; step < what.steps; ++step) {
        std::vector<order> orders(what.width);
        for (order& each : orders) each = {++last_call, what.microseconds};
        const time_point began = here.scheduler->now();
        task<std::vector<int>> running = run_step(what, orders, &row);
        const std::vector<int> results = co_await std::move(running);
        longest = std::max(longest, here.scheduler->now() - began);
        if (!std::ranges::equal(results, orders, {}, {}, &order::number)) throw std::logic_error("a wrong result");
    }
    co_return longest;
}

/// Returns the whole time.
duration time_of(mesh_of& mesh, plan what, std::size_t from = 0) {
    const time_point began = mesh.sim.now();
    sim_test::started<duration> running(*mesh.peers[from], run_steps(what));
    REQUIRE(mesh.sim.run_until([&] { return running.done(); }, 1000s));
    running.result();
    return mesh.sim.now() - began;
}

std::size_t extra_starts() {
    return std::accumulate(starts.begin(), starts.end(), std::size_t{0},
                           [](std::size_t sum, const auto& each) { return sum + each.second.size() - 1; });
}

std::uint64_t scheduling_messages(const mesh_of& mesh) {
    std::uint64_t sum = 0;
    for (const auto& each : mesh.peers) {
        const placement_statistics counts = each->placement_statistics();
        sum += counts.questions + counts.notices + counts.given;
    }
    return sum;
}

TEST_CASE("steps of every kind are as fast as with named peers", "[place][steps]") {
    const auto [peers, width, microseconds] = GENERATE(table<std::size_t, std::size_t, int>(
        {{2, 2, 2000}, {12, 12, 2000}, {12, 12, 50'000}, {4, 12, 2000}, {4, 8, 50'000}, {40, 30, 10'000}}));
    mesh_of mesh(peers);
    for (const std::size_t from : {std::size_t{0}, peers - 1}) {
        plan what{way::named, width, microseconds, 10};
        time_of(mesh, what, from);  // opens links
        const duration named = time_of(mesh, what, from);
        for (const way how : unnamed_ways) {
            CAPTURE(peers, width, microseconds, from, how);
            what.how = how;
            starts.clear();
            time_of(mesh, {how, width, microseconds, 1}, from);
            CHECK(std::chrono::duration<double>(time_of(mesh, what, from)) / named < 1.15);
            CHECK(extra_starts() == 0);
        }
    }
    mesh.sim.run_for(2s);
    const std::uint64_t before = scheduling_messages(mesh);
    mesh.sim.run_for(30s);
    CHECK(scheduling_messages(mesh) == before);
}

TEST_CASE("steps on a large mesh take one round also when their calls grow", "[place][steps]") {
    mesh_of mesh(50);
    for (const int microseconds : {500'000, 500'000, 1000, 1000, 400'000, 400'000, 400'000}) {
        CAPTURE(microseconds);
        CHECK(time_of(mesh, {way::remote, 50, microseconds}) < microseconds * 1us + 15ms);
    }
}

TEST_CASE("a first step waits for its links without calling thieves", "[place][steps]") {
    mesh_of mesh(60);
    mesh.sim.run_for(2s);
    mesh.set_event_time(10us);
    const std::uint64_t notices = mesh.peers[0]->placement_statistics().notices;
    starts.clear();
    const auto& running = mesh.start(run_steps({way::remote, 60, 500'000}));
    mesh.sim.run_for(10ms);
    CHECK(starts.size() == 60);
    CHECK(mesh.peers[0]->placement_statistics().notices == notices);
    REQUIRE(mesh.sim.run_until([&] { return running.is_done(); }, 1s));
}

TEST_CASE("a link that does not open delays a first step briefly", "[place][steps]") {
    const auto [width, microseconds] = GENERATE(table<std::size_t, int>({{40, 1000}, {40, 50'000}, {80, 1000}}));
    CAPTURE(width, microseconds);
    mesh_of mesh(40);
    mesh.sim.run_for(2s);
    for (sim::host_index h = 1; h < 40; h += 8) mesh.sim.pause(mesh.sim.at(h), 3s);
    CHECK(time_of(mesh, {way::remote, width, microseconds, 1, 0}, 39) < 3 * microseconds * 1us + 60ms);
    CHECK(time_of(mesh, {way::remote, width, microseconds}, 38) < 3 * microseconds * 1us + 600ms);
    mesh.sim.run_for(10s);
}

TEST_CASE("a few calls open a few links, and use the same peers in each step", "[place][steps]") {
    mesh_of mesh(40);
    mesh.sim.run_for(2s);
    time_of(mesh, {way::remote, 4, 10'000, 3}, 7);
    starts.clear();
    time_of(mesh, {way::remote, 4, 10'000, 20}, 7);
    std::set<peer_id> used;
    for (const auto& each : starts) used.insert(each.second.front());
    CHECK(used.size() == 4);
    CHECK(mesh.peers[7]->link_statistics().links < 20);
}

TEST_CASE("calls stay local if they end before they could arrive", "[place][steps]") {
    const auto [delay, microseconds] = GENERATE(table<duration, int>({{50us, 1}, {50us, 20}, {25ms, 5000}}));
    mesh_of mesh(1);
    mesh.sim.net().set_faults({.delay_min = delay, .delay_mean = delay});
    mesh.grow_to(3);
    time_of(mesh, {way::named, 3, microseconds, 1});
    time_of(mesh, {way::remote, 1, microseconds, 1});  // from now on its time is known
    starts.clear();
    CHECK(time_of(mesh, {way::remote, 3, microseconds, 1}) < (3 * microseconds + 20) * 1us);
    CHECK(std::ranges::all_of(starts, [&mesh](const auto& each) { return each.second == std::vector{mesh.peers[0]->id()}; }));
}

TEST_CASE("a peer that stops between steps delays one step briefly, and no call runs twice", "[place][steps]") {
    const sim_test::leaks_allowed killed;
    const way how = GENERATE(way::remote, way::cores, way::dataflow);
    const int retries = GENERATE(-1, 0);
    const bool is_cut_off = GENERATE(false, true);
    CAPTURE(how, retries, is_cut_off);
    mesh_of mesh(4);
    time_of(mesh, {how, 4, 10'000, 5, retries});
    mesh.sim.run_for(10ms);
    starts.clear();
    if (is_cut_off) {
        mesh.sim.lose_machine(mesh.sim.at(2));
    } else {
        mesh.sim.pause(mesh.sim.at(2), 3s);
    }
    CHECK(time_of(mesh, {how, 4, 10'000, 1, retries}) < (retries == 0 ? 40ms : 600ms));
    CHECK(time_of(mesh, {how, 4, 10'000, 20, retries}) < 20 * 30ms);
    CHECK(mesh.peers[0]->placement_statistics().again == (retries == 0 ? 0 : 1));
    mesh.sim.run_for(10s);
    CHECK(extra_starts() == 0);
    if (is_cut_off) return;
    time_of(mesh, {how, 4, 10'000, 3});
    CHECK(time_of(mesh, {how, 4, 10'000, 10}) < 10 * 12ms);  // it has calls again
}

TEST_CASE("a busy or slow peer costs steps little", "[place][steps]") {
    const bool is_slow = GENERATE(false, true);
    CAPTURE(is_slow);
    mesh_of mesh(6);
    time_of(mesh, {way::named, 6, 5000, 1});
    starts.clear();
    time_of(mesh, {way::remote, 3, 5000, 3});
    const auto has_run_one = [](const auto& peer) {
        return std::ranges::any_of(starts, [&peer](const auto& each) { return each.second.front() == peer->id(); });
    };
    const auto victim = std::find_if(mesh.peers.begin() + 1, mesh.peers.end(), has_run_one);
    REQUIRE(victim != mesh.peers.end());
    sim::host& host = mesh.sim.at(static_cast<sim::host_index>(victim - mesh.peers.begin()));
    if (is_slow) {
        mesh.sim.slow(host, 20ms);
    } else {
        host.hold_worker(60s);
    }
    CHECK(time_of(mesh, {way::remote, 3, 5000, 400}) < 400 * 6500us);
    CHECK(extra_starts() == 0);
    mesh.sim.slow(host, {});
    mesh.sim.run_for(60s);
}

TEST_CASE("two jobs of steps share the mesh", "[place][steps][jobs]") {
    mesh_of mesh(6);
    const plan what{way::remote, 6, 10'000, 50};
    sim_test::started<duration> other(*mesh.peers[3], run_steps(what));
    const time_point began = mesh.sim.now();
    sim_test::started<duration> own(*mesh.peers[0], run_steps(what));
    REQUIRE(mesh.sim.run_until([&] { return own.done() || other.done(); }, 60s));
    const duration first = mesh.sim.now() - began;
    REQUIRE(mesh.sim.run_until([&] { return own.done() && other.done(); }, 60s));
    const duration both = mesh.sim.now() - began;
    CHECK(both < 1500ms);  // 1 s of work for each peer
    CHECK(first > both * 2 / 3);
}

TEST_CASE("kills, pauses and leaves during steps lose no call, and repeat none without a retry", "[place][steps]") {
    const sim_test::leaks_allowed killed;
    sim_test::run_seeds(20, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        const std::size_t peers = 3 + random.below(5);
        mesh_of mesh(peers, seed);
        plan what{unnamed_ways[random.below(unnamed_ways.size())], 1 + random.below(3 * peers),
                  std::array{200, 2000, 30'000}[random.below(3)], 30};
        const bool only_pauses = random.chance(0.3);
        if (only_pauses && random.chance(0.5)) what.retries = 0;
        const duration span = what.steps * (what.microseconds + 500) * 1us * (1 + what.width / peers);

        // Each call has three retries, so three peers may fail.
        for (sim::host_index h = 1; h <= std::min<std::size_t>(3, peers - 1); ++h) {
            const std::uint64_t fault = only_pauses ? 0 : random.below(4);
            const duration pause = random.below(2500) * 1ms;
            mesh.sim.call_after(span * random.below(1000) / 1000, [&mesh, h, fault, pause] {
                if (fault == 0) mesh.sim.pause(mesh.sim.at(h), pause);
                if (fault == 1) mesh.sim.kill(mesh.sim.at(h));
                if (fault == 2) mesh.sim.lose_machine(mesh.sim.at(h));
                if (fault == 3) mesh.peers[h]->start_leave([] {});
            });
        }
        starts.clear();
        time_of(mesh, what);
        mesh.sim.run_for(span + 60s);
        CHECK(starts.size() == what.width * static_cast<std::size_t>(what.steps));
        CHECK(extra_starts() <= mesh.peers[0]->placement_statistics().again);
        if (what.retries == 0) CHECK(extra_starts() == 0);
    });
}

}  // namespace covey_test_sim_steps
