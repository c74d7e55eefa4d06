// Actors wait for each other in every way that there is. A cycle must be reported, and nothing else.
#include <covey/actor/names.hpp>
#include <covey/actor/pool.hpp>
#include <covey/call/map.hpp>
#include <covey/call/spawn.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <string>
#include <vector>

namespace covey_test_sim_deadlocks {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;
using sim_test::driven_mesh;

/// How a method waits for another actor. The ways from `timed` on end by themselves.
enum class way : std::uint8_t {
    call,
    remote,
    spawn,
    named_future,
    map,
    when_all,
    scope,
    stream,
    remote_stream,
    tells,
    timed,
    deadline,
    race,
    timed_future,
    unawaited,
    cancelled_scope,
    scope_with_watchdog,
    none
};
constexpr auto lasting_ways = static_cast<std::uint64_t>(way::timed);
constexpr auto all_ways = static_cast<std::uint64_t>(way::none) + 1;
constexpr duration patience = 6s;
constexpr int flood = 1100;  // more than a mailbox or a link takes

struct node {
    int pings = 0;

    int ping() { return ++pings; }
    int count() const { return pings; }
    stream<int> items() { co_yield 1; }
    /// Returns the text of the error, if there is one.
    task<std::string> wait_for(actor<node> other, way how, peer_id helper);
    task<void> sleep(int seconds) {
        co_await schedule_after(seconds * 1s);
        ++pings;
    }
};

task<int> relay(actor<node> to) { co_return co_await to.call<&node::ping>(); }
stream<int> relay_items(actor<node> to) {
    const int item = co_await relay(to);
    co_yield int{item};
}
task<int> pause(duration time) {
    co_await schedule_after(time);
    co_return 0;
}
task<void> cancel_later(scope* tasks) {
    co_await schedule_after(patience);
    tasks->request_stop();
}

task<void> wait_in_scope(actor<node> other, way how) {
    scope tasks;
    tasks.spawn(relay(other));
    if (how == way::scope) tasks.spawn(relay(other));
    if (how == way::scope_with_watchdog) tasks.spawn(cancel_later(&tasks));
    if (how == way::cancelled_scope) co_await cancel_later(&tasks);
    co_await tasks.join();
}

task<void> wait_for_future(actor<node> other, way how, peer_id helper) {
    future<int> result = spawn(on(helper), fn<relay>, other);
    if (how == way::spawn) {
        co_await std::move(result);
        co_return;
    }
    if (how == way::named_future) co_await result;
    if (how == way::timed_future) co_await timeout(result, patience);
    if (how == way::unawaited) co_await pause(patience);
}

task<void> wait_as(actor<node> other, way how, peer_id helper) {
    const call_options limited{.deadline = patience};
    if (how == way::call) co_await relay(other);
    if (how == way::remote) co_await remote(on(helper), fn<relay>, other);
    if (how == way::when_all) co_await when_all(relay(other), pause(1s));
    if (how == way::timed) co_await timeout(relay(other), patience);
    if (how == way::deadline) co_await other.call_with<&node::ping>(limited);
    if (how == way::race) co_await when_any(relay(other), pause(patience));
    if (how == way::map) {
        const std::vector<actor<node>> inputs(40, other);
        co_await map(inputs, fn<relay>);
    }
    if (how == way::stream || how == way::remote_stream) {
        stream<int> items = how == way::stream ? other.call<&node::items>() : remote(on(helper), fn<relay_items>, other);
        co_await items.next();
    }
    for (int i = 0; how == way::tells && i < flood; ++i) co_await other.tell<&node::ping>();
    if (how == way::scope || how == way::cancelled_scope || how == way::scope_with_watchdog) co_await wait_in_scope(other, how);
    if (how == way::spawn || how == way::named_future || how == way::timed_future || how == way::unawaited)
        co_await wait_for_future(other, how, helper);
}

task<std::string> node::wait_for(actor<node> other, way how, peer_id helper) {
    co_await schedule_after(500ms);  // until all have begun
    try {
        co_await wait_as(other, how, helper);
    } catch (const std::exception& e) {
        co_return e.what();
    }
    co_return "";
}

enum class kind : std::uint8_t { unnamed, named, replicated, is_virtual };

actor<node> make_node(driven_mesh& mesh, kind is, std::size_t at, const std::string& name) {
    if (is == kind::is_virtual) {
        actor<node> found = mesh.run(0, get_actor<node>(name));
        mesh.run(0, found.call<&node::count>());
        return found;
    }
    actor_options options{.target = mesh.id(at)};
    if (is == kind::named) options.name = name;
    if (is == kind::replicated) options.replicas = 1;
    return mesh.run(0, spawn_actor<node>(options));
}

bool is_report(const std::string& text) { return text.find("deadlock suspected") != std::string::npos; }

struct step {
    std::size_t to;
    way how;
    std::size_t helper;
};

/// All actors take their step at once. Returns what each ends with.
std::vector<std::string> play(driven_mesh& mesh, const std::vector<actor<node>>& nodes, const std::vector<step>& steps) {
    std::vector<sim_test::started<std::string>*> running;
    running.reserve(steps.size());
    for (std::size_t i = 0; i < steps.size(); ++i)
        running.push_back(&mesh.start(0, nodes[i].call<&node::wait_for>(nodes[steps[i].to], steps[i].how, mesh.id(steps[i].helper))));
    std::vector<std::string> ends;
    ends.reserve(running.size());
    for (auto* each : running) ends.push_back(mesh.finish(*each));
    return ends;
}

/// The oracle: returns the lowest actor of the cycle that `start` is in, or the number of actors.
std::size_t cycle_of(const std::vector<step>& steps, std::size_t start) {
    std::size_t lowest = start;
    for (std::size_t at = start, n = 0; n < steps.size() && steps[at].how < way::timed; ++n) {
        at = steps[at].to;
        lowest = std::min(lowest, at);
        if (at == start) return lowest;
    }
    return steps.size();
}

TEST_CASE("random wait graphs: each cycle is reported, and nothing else", "[sim][actor][deadlock]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 10 : 60, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        const std::size_t peers = 1 + random.below(3), count = 2 + random.below(5);
        driven_mesh mesh(seed, peers);
        std::vector<actor<node>> nodes;
        std::vector<step> steps;
        bool has_flood = false;  // one that fills a link also holds up the calls of other actors
        for (std::size_t i = 0; i < count; ++i) {
            nodes.push_back(make_node(mesh, static_cast<kind>(random.below(4)), random.below(peers), "n" + std::to_string(i)));
            const auto how = static_cast<way>(random.below(random.chance(0.7) ? lasting_ways : all_ways));
            steps.push_back({(i + 1 + random.below(count - 1)) % count, how, random.below(peers)});
            if (how == way::tells && (peers > 1 || std::exchange(has_flood, true))) steps.back().how = way::call;
        }
        const std::vector<std::string> ends = play(mesh, nodes, steps);
        std::vector<int> members(count + 1), reports(count + 1);
        for (std::size_t i = 0; i < count; ++i) {
            UNSCOPED_INFO(i << " -> " << steps[i].to << " by " << static_cast<int>(steps[i].how) << ": " << ends[i]);
            ++members[cycle_of(steps, i)];
            reports[cycle_of(steps, i)] += is_report(ends[i]) ? 1 : 0;
        }
        std::vector<int> expected(count + 1);
        for (std::size_t i = 0; i < count; ++i) expected[i] = members[i] != 0 ? 1 : 0;
        CHECK(reports == expected);
    });
}

TEST_CASE("an actor that waits for itself is reported, in every way", "[sim][actor][deadlock]") {
    const auto is = GENERATE(kind::unnamed, kind::named, kind::replicated);
    driven_mesh mesh(1, 2);
    for (std::uint64_t how = 0; how < lasting_ways; ++how) {
        for (const std::size_t helper : {0U, 1U}) {
            INFO("kind " << static_cast<int>(is) << ", way " << how << ", helper " << helper);
            const std::vector<actor<node>> nodes{make_node(mesh, is, 1, "n" + std::to_string(2 * how + helper))};
            CHECK_THAT(play(mesh, nodes, {{0, static_cast<way>(how), helper}})[0], Contains("deadlock suspected"));
        }
    }
}

TEST_CASE("a wait that ends by itself is no deadlock", "[sim][actor][deadlock]") {
    const auto is = GENERATE(kind::unnamed, kind::named);
    const std::size_t second = GENERATE(0U, 1U);
    driven_mesh mesh(1, 2);
    const std::vector<actor<node>> nodes{make_node(mesh, is, 0, "a"), make_node(mesh, is, second, "b")};
    for (std::uint64_t how = lasting_ways; how < all_ways; ++how) {
        INFO("way " << how);
        const std::vector<std::string> ends = play(mesh, nodes, {{1, static_cast<way>(how), second}, {0, way::call, 0}});
        CHECK_THAT(ends[0], !Contains("deadlock suspected"));
        CHECK(ends[1].empty());
    }
}

TEST_CASE("the error names the methods, actors and peers of the cycle", "[sim][actor][deadlock]") {
    driven_mesh mesh(1, 2);
    const std::vector<actor<node>> nodes{make_node(mesh, kind::named, 0, "a"), make_node(mesh, kind::unnamed, 1, "")};
    const std::vector<std::string> ends = play(mesh, nodes, {{1, way::call, 0}, {0, way::call, 0}});
    const std::string a = "covey_test_sim_deadlocks::node::wait_for of the actor \"a\" on h0";
    const std::string b = "covey_test_sim_deadlocks::node::wait_for on h1";
    const std::string calls = "calls covey_test_sim_deadlocks::node::ping, which waits for ";
    CHECK_THAT(ends[0] + ends[1], Contains(a + " " + calls + b + ", which " + calls + a + "; ") ||
                                      Contains(b + " " + calls + a + ", which " + calls + b + "; "));
}

TEST_CASE("a streaming method is shown by its own name", "[sim][actor]") {
    const function_table& table = function_table::instance();
    std::size_t seen = 0;
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        if (table.at(i)->readable_name().find("node::items") == std::string::npos) continue;
        CHECK_THAT(table.at(i)->readable_name(), Catch::StartsWith("covey_test_sim_deadlocks::node::items"));
        ++seen;
    }
    CHECK(seen != 0);
}

TEST_CASE("two full mailboxes fail one sender, and lose no accepted message", "[sim][actor][deadlock]") {
    const auto is = GENERATE(kind::unnamed, kind::named);
    const std::size_t second = GENERATE(0U, 1U);
    driven_mesh mesh(1, 2);
    const std::vector<actor<node>> nodes{make_node(mesh, is, 0, "a"), make_node(mesh, is, second, "b")};
    const std::vector<std::string> ends = play(mesh, nodes, {{1, way::tells, 0}, {0, way::tells, 0}});
    INFO(ends[0] << ends[1]);
    REQUIRE(is_report(ends[0]) != is_report(ends[1]));
    mesh.sim.run_for(10s);
    const std::size_t victim = is_report(ends[0]) ? 0 : 1;
    CHECK(mesh.run(0, nodes[victim].call<&node::count>()) == flood);
    CHECK(mesh.run(0, nodes[1 - victim].call<&node::count>()) >= 1000);
}

TEST_CASE("slow actors are waited for", "[sim][actor][deadlock]") {
    driven_mesh mesh(1, 2);
    const std::vector<actor<node>> nodes{make_node(mesh, kind::unnamed, 0, ""), make_node(mesh, kind::named, 1, "b"),
                                         make_node(mesh, kind::unnamed, 1, "")};
    for (int i = 0; i < 5; ++i) mesh.run(0, nodes[2].tell<&node::sleep>(10));
    CHECK(play(mesh, nodes, {{1, way::tells, 0}, {2, way::spawn, 0}}) == std::vector<std::string>(2));
}

TEST_CASE("a cycle that loses a peer ends, and another one is still found", "[sim][actor][deadlock]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 4 : 16, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        driven_mesh mesh(seed, 3);
        std::vector<actor<node>> nodes;
        for (const std::size_t at : {0U, 1U, 1U, 2U}) nodes.push_back(make_node(mesh, kind::unnamed, at, ""));
        const auto start = [&](std::size_t from, std::size_t to) {
            return &mesh.start(0, nodes[from].call<&node::wait_for>(nodes[to], way::spawn, mesh.id(random.below(2))));
        };
        const auto running = {start(0, 1), start(1, 0), start(2, 3), start(3, 2)};
        mesh.sim.run_for(random.below(3000) * 1ms);
        mesh.kill(2);
        auto* const* each = running.begin();
        CHECK(is_report(mesh.finish(*each[0])) != is_report(mesh.finish(*each[1])));
        mesh.finish(*each[2]);
        CHECK(mesh.run(0, nodes[2].call<&node::count>()) <= 1);
    });
}

struct open_node {
    static constexpr bool is_reentrant = true;
    int one() const { return 1; }
    task<int> ask(actor<open_node> other) {
        co_await schedule_after(500ms);
        co_return co_await other.call<&open_node::one>();
    }
};

TEST_CASE("reentrant actors admit the call that closes a cycle", "[sim][actor][deadlock]") {
    driven_mesh mesh(1, 2);
    const actor<open_node> a = mesh.run(0, spawn_actor<open_node>(on(mesh.id(0)))), b = mesh.run(0, spawn_actor<open_node>(on(mesh.id(1))));
    auto& first = mesh.start(0, a.call<&open_node::ask>(b));
    auto& second = mesh.start(0, b.call<&open_node::ask>(a));
    CHECK(mesh.finish(first) + mesh.finish(second) == 2);
}

enum class ending : std::uint8_t { stop, terminated, remote_terminated, either_end, either_call, timed_terminated, raced_terminated, call };

struct closer;
task<void> await_end(actor<closer> other);

struct closer {
    int one() const { return 1; }
    task<void> sleep() { co_await schedule_after(patience); }
    task<void> wait_for(actor<closer> other, ending how) {
        co_await schedule_after(500ms);
        if (how == ending::stop) co_await other.stop();
        if (how == ending::terminated) co_await other.terminated();
        if (how == ending::remote_terminated) co_await remote(on(other.where()), fn<await_end>, other);
        if (how == ending::either_end) co_await when_any(other.terminated(), other.terminated());
        if (how == ending::either_call) co_await when_any(other.call<&closer::one>(), other.call<&closer::one>());
        if (how == ending::timed_terminated) co_await timeout(other.terminated(), patience);
        if (how == ending::raced_terminated) co_await when_any(other.terminated(), pause(patience));
        if (how == ending::call) co_await other.call<&closer::one>();
    }
};

/// Returns the text of the error, if there is one.
task<std::string> failure_of(task<void> work) {
    try {
        co_await std::move(work);
    } catch (const std::exception& e) {
        co_return e.what();
    }
    co_return "";
}

task<void> await_end(actor<closer> other) { co_await other.terminated(); }

/// Two actors, on one peer or two.
struct closers {
    closers(kind is, std::size_t second) : a(make(is, 0, "a")), b(make(is, second, "b")) {}

    actor<closer> make(kind is, std::size_t at, const std::string& name) {
        actor_options options{.target = mesh.id(at)};
        if (is != kind::unnamed) options.name = name;
        if (is == kind::replicated) options.replicas = 1;
        return mesh.run(0, spawn_actor<closer>(options));
    }
    sim_test::started<std::string>& start(const actor<closer>& from, const actor<closer>& to, ending how) {
        return mesh.start(0, failure_of(from.call<&closer::wait_for>(to, how)));
    }
    /// Returns the rows of all peers, one on each line.
    std::string why() const {
        std::string text;
        for (const auto& each : mesh.peers) {
            for (const waiting_calls& row : each->why()) text += row.function + "|" + row.text + "\n";
        }
        return text;
    }

    driven_mesh mesh{1, 2};
    actor<closer> a, b;
};

TEST_CASE("cycles through stop, terminated and when_any are reported", "[sim][actor][deadlock]") {
    const auto is = GENERATE(kind::unnamed, kind::named, kind::replicated);
    const std::size_t second = GENERATE(0U, 1U);
    const auto how = GENERATE(ending::stop, ending::terminated, ending::remote_terminated, ending::either_end, ending::either_call);
    INFO("kind " << static_cast<int>(is) << ", peer " << second << ", way " << static_cast<int>(how));
    closers two(is, second);
    auto &of_a = two.start(two.a, two.b, how), &of_b = two.start(two.b, two.a, how);
    two.mesh.sim.run_for(1200ms);
    const std::string rows = two.why();
    CHECK_THAT(rows, !Contains("covey::detail") && !Contains("a method"));
    if (is != kind::unnamed) CHECK_THAT(rows, Contains("the actor \"a\"") && Contains("the actor \"b\""));
    if (is != kind::unnamed && how == ending::terminated) CHECK_THAT(rows, Contains("wait_for|for the end of the actor \"a\" on h0"));
    if (is != kind::unnamed && how == ending::stop) CHECK_THAT(rows, Contains("stop|for the actor \"a\", which is running"));

    REQUIRE(two.mesh.sim.run_until([&] { return of_a.done() || of_b.done(); }, 10s));
    two.mesh.sim.run_for(10s);
    // The victim's actor goes on, and the other method ends with it at the latest.
    const bool is_a_waiting = !of_a.done(), is_b_waiting = !of_b.done();
    if (is_a_waiting || is_b_waiting) two.mesh.run(0, (is_a_waiting ? two.b : two.a).stop());
    const std::string first = two.mesh.finish(of_a), last = two.mesh.finish(of_b);
    INFO(first << last);
    CHECK(first.empty() != last.empty());
    CHECK(is_report(first + last));
    CHECK_THAT(first + last, !Contains("deadlock suspected: deadlock suspected"));
}

TEST_CASE("a cycle of a call and a stop fails the call", "[sim][actor][deadlock]") {
    closers two(GENERATE(kind::unnamed, kind::named), 1);
    if (GENERATE(false, true)) std::swap(two.a, two.b);
    auto &stopping = two.start(two.a, two.b, ending::stop), &calling = two.start(two.b, two.a, ending::call);
    CHECK(is_report(two.mesh.finish(calling)));
    CHECK(two.mesh.finish(stopping).empty());
}

TEST_CASE("a wait for an actor that can still end is no deadlock", "[sim][actor][deadlock]") {
    const auto is = GENERATE(kind::unnamed, kind::named);
    closers two(is, 1);
    for (const ending how : {ending::timed_terminated, ending::raced_terminated}) {
        auto &watching = two.start(two.a, two.b, how), &calling = two.start(two.b, two.a, ending::call);
        CHECK(!is_report(two.mesh.finish(watching)));
        CHECK(two.mesh.finish(calling).empty());
    }
    two.mesh.run(0, two.b.tell<&closer::sleep>());
    auto& watching = two.start(two.a, two.b, ending::terminated);
    two.mesh.sim.run_for(GENERATE(3s, 20s));
    if (GENERATE(false, true)) {
        two.mesh.kill(1);
    } else {
        two.mesh.run(0, two.b.stop());
    }
    CHECK(two.mesh.finish(watching).empty());
}

TEST_CASE("a timeout with a negative limit reports zero", "[sim][task]") {
    driven_mesh mesh(1, 1);
    CHECK_THROWS_WITH(mesh.run(0, timeout(pause(1s), duration::min())), Contains("no result within 0 ms"));
}

struct worker {
    int one() const { return 1; }
    task<int> use_own_pool();
};
const actor_pool<worker>* workers = nullptr;

task<int> worker::use_own_pool() {
    co_await schedule_after(500ms);
    try {
        co_return co_await workers->call<&worker::one>();
    } catch (const error& e) {
        if (e.code() != errc::deadlock_suspected) throw;
    }
    co_return 10;
}

TEST_CASE("a pool is deadlocked only if all of its instances wait for it", "[sim][actor][deadlock]") {
    driven_mesh mesh(1, 1);
    const actor_pool<worker> pool = mesh.run(0, spawn_pool<worker>({.min_instances = 2}));
    workers = &pool;
    CHECK(mesh.run(0, pool.call<&worker::use_own_pool>()) == 1);
    auto& first = mesh.start(0, pool.call<&worker::use_own_pool>());
    auto& second = mesh.start(0, pool.call<&worker::use_own_pool>());
    CHECK(mesh.finish(first) + mesh.finish(second) == 11);
}

}  // namespace covey_test_sim_deadlocks
