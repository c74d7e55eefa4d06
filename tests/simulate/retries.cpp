// Which calls run again after the loss of their peer.
#include <covey/actor/pool.hpp>
#include <covey/covey.hpp>
#include <covey/durable/queue.hpp>
#include <covey/object/spawn_object.hpp>

#include <simulate/seeded.hpp>
#include <support/map_simulation.hpp>

#include <catch2/catch.hpp>

#include <numeric>
#include <set>

namespace covey_test_simulate_retries {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;

struct ledger {
    void book(int id) { entries.insert(id); }
    std::size_t count() const { return entries.size(); }
    bool has_duplicates() const { return std::adjacent_find(entries.begin(), entries.end()) != entries.end(); }
    std::multiset<int> entries;
};

enum class step : std::uint8_t { nothing, read, idempotent_change, change, tell_actor, tell_function, nested_change, map_of_changes };

void do_nothing() {}
task<void> book(int id, actor<ledger> books) { co_await books.call<&ledger::book>(id); }

task<void> take(step what, actor<ledger> books, int id) {
    const std::vector<int> ids{id};
    if (what == step::read) co_await books.call<&ledger::count>();
    if (what == step::idempotent_change) co_await books.call_with<&ledger::book>({.idempotent = true}, id);
    if (what == step::change) co_await book(id, books);
    if (what == step::tell_actor) co_await books.tell<&ledger::book>(id);
    if (what == step::tell_function) co_await tell(fn<do_nothing>);
    if (what == step::nested_change) co_await remote(fn<book>, id, books);
    if (what == step::map_of_changes) co_await map(ids, fn<book>, books);
}

// ---- one loss, at a chosen moment

int runs = 0;
peer_id victim;

/// The first run names its peer as the victim, and waits for the end.
task<void> take_and_stall(int id, step what, actor<ledger> books) {
    const task_context& here = co_await get_context();
    co_await take(what, books, id);
    if (++runs != 1) co_return;
    victim = here.peer->id();
    co_await schedule_after(1h);
}

struct scene : covey_test::map_simulation {
    scene() : map_simulation(4), workers{peers[1]->id(), peers[2]->id()} {
        runs = 0;
        victim = {};
    }
    void lose(peer_id id) {
        for (const auto& each : peers) {
            if (each->id() == id) each->close();
        }
    }
    void finish_after_loss(task<void> work) {
        auto& running = start(std::move(work));
        REQUIRE(sim.run_until([] { return victim != peer_id{}; }, 60s));
        lose(victim);
        running.finish();
    }
    const std::vector<peer_id> workers;
};

const char* const refusal = "it is not retried, because it may have changed an actor";

TEST_CASE("a lost call is retried by default only if it has had no effect", "[simulate][retries]") {
    const auto what = static_cast<step>(GENERATE(range(0, 8)));
    const std::string name = GENERATE("", "books");
    const bool is_map = GENERATE(false, true);
    CAPTURE(what, name, is_map);
    scene s;
    const auto books = s.start(spawn_actor<ledger>({.target = s.peers[3]->id(), .name = name})).finish();
    const std::vector<int> ids{1};
    const auto call = [&] {
        if (is_map) return s.finish_after_loss(for_each(ids, fn<take_and_stall>, {.any_of = s.workers}, what, books));
        s.finish_after_loss(remote(on_any_of(s.workers), fn<take_and_stall>, 1, what, books));
    };
    if (what < step::change) {
        call();
        CHECK(runs == 2);
    } else {
        CHECK_THROWS_WITH(call(), Contains(refusal));
        CHECK(runs == 1);
    }
}

task<void> change_own_actor_and_stall() {
    const task_context& here = co_await get_context();
    const auto books = co_await spawn_actor<ledger>({.target = here.peer->id()});
    co_await take_and_stall(1, step::change, books);
}

TEST_CASE("a change of an actor on the same peer is an effect", "[simulate][retries]") {
    scene s;
    CHECK_THROWS_WITH(s.finish_after_loss(remote(on_any_of(s.workers), fn<change_own_actor_and_stall>)), Contains(refusal));
}

task<void> change_pool_and_stall(actor<ledger> books) {
    const auto pool = co_await spawn_pool<ledger>({});
    co_await pool.call<&ledger::book>(1);
    co_await take_and_stall(1, step::nothing, books);
}
task<void> change_mesh_and_stall(actor_mesh<ledger> mesh, actor<ledger> books) {
    co_await mesh.call_all<&ledger::book>(1);
    co_await take_and_stall(1, step::nothing, books);
}

TEST_CASE("a change of a pool or a mesh is an effect", "[simulate][retries]") {
    scene s;
    const auto mesh = s.start(spawn_mesh<ledger>({.target = s.peers[3]->id()}, 2)).finish();
    const call_options anywhere = on_any_of(s.workers);
    SECTION("mesh") {
        CHECK_THROWS_WITH(s.finish_after_loss(remote(anywhere, fn<change_mesh_and_stall>, mesh, mesh[0])), Contains(refusal));
    }
    SECTION("pool") { CHECK_THROWS_WITH(s.finish_after_loss(remote(anywhere, fn<change_pool_and_stall>, mesh[0])), Contains(refusal)); }
}

TEST_CASE("idempotent and retries allow a retry after an effect", "[simulate][retries]") {
    const call_options options = GENERATE(call_options{.idempotent = true}, call_options{.retries = 1});
    scene s;
    const auto books = s.start(spawn_actor<ledger>({.target = s.peers[0]->id()})).finish();
    s.finish_after_loss(remote(on_any_of(s.workers, options), fn<take_and_stall>, 1, step::change, books));
    CHECK(s.start(books.call<&ledger::count>()).finish() == 2);
}

// ---- results that are computed again

/// Names its peer as the victim. The result is large enough to stay there.
task<std::vector<std::uint64_t>> draw(bool differs) {
    const task_context& here = co_await get_context();
    victim = here.peer->id();
    ++runs;
    co_return std::vector<std::uint64_t>(100'000, differs ? static_cast<std::uint64_t>(runs) : 0);
}
std::uint64_t first_of(const std::vector<std::uint64_t>& values) { return values.front(); }

/// Reads the result if asked to, loses it, and reads it again.
task<std::uint64_t> read_after_loss(scene* s, call_options options, bool differs, bool reads_before) {
    const auto drawn = spawn_object(on_any_of(s->workers, options), fn<draw>, differs);
    while (runs == 0) co_await schedule_after(1s);
    if (reads_before) co_await spawn_object(on(victim), fn<first_of>, drawn).get();
    s->lose(victim);
    co_await schedule_after(30s);
    co_return co_await spawn_object(on(s->peers[3]->id()), fn<first_of>, drawn).get();
}

TEST_CASE("a recomputed result is refused if it differs from one that has been read", "[simulate][retries]") {
    scene s;
    SECTION("it differs") { CHECK_THROWS_WITH(s.start(read_after_loss(&s, {}, true, true)).finish(), Contains("differs")); }
    SECTION("it is the same") { CHECK(s.start(read_after_loss(&s, {}, false, true)).finish() == 0); }
    SECTION("nobody has read it") { CHECK(s.start(read_after_loss(&s, {}, true, false)).finish() == 2); }
    SECTION("the call is idempotent") { CHECK(s.start(read_after_loss(&s, {.idempotent = true}, true, true)).finish() == 2); }
    CHECK(runs == 2);
}

// ---- any faults

task<void> take_slowly(int id, step what, actor<ledger> books) {
    co_await schedule_after(id % 3 * 1s);
    co_await take(what, books, id);
    co_await schedule_after(1s);
}

task<void> ignore_loss(task<void> call) {
    try {
        co_await std::move(call);
    } catch (const error&) {}
}

task<int> book_each_once(peer& self) {
    const auto books = co_await spawn_actor<ledger>({.target = self.id()});
    std::vector<task<void>> calls;
    int id = 0;
    for (const step what : {step::change, step::tell_actor, step::nested_change, step::map_of_changes}) {
        for (int i = 0; i < 3; ++i) calls.push_back(ignore_loss(remote(fn<take_slowly>, id++, what, books)));
    }
    std::vector<int> more(12);
    std::iota(more.begin(), more.end(), id);
    calls.push_back(ignore_loss(for_each(more, fn<take_slowly>, step::change, books)));
    co_await when_all(std::move(calls));
    co_await schedule_after(2min);
    const bool has_duplicates = co_await books.call<&ledger::has_duplicates>();
    co_return has_duplicates ? 1 : 0;
}

TEST_CASE("no fault makes a call with default options change an actor twice", "[simulate][retries]") {
    covey_test::check_seeds(60, book_each_once, {});
}

TEST_CASE("the peers that share a map do not repeat an effect", "[simulate][retries]") {
    const std::uint64_t seed = GENERATE(1U, 2U, 3U);
    covey_test::map_simulation mesh(34, seed);
    const auto books = mesh.start(spawn_actor<ledger>({.target = mesh.peers[0]->id()})).finish();
    std::vector<int> ids(2000);
    std::iota(ids.begin(), ids.end(), 0);
    auto& running = mesh.start(map(ids, fn<take_slowly>, step::change, books));
    mesh.sim.run_for(1500ms);
    mesh.peers[10 * seed]->close();
    CHECK_THROWS_WITH(running.finish(), Contains(refusal));
    mesh.sim.run_for(10s);
    CHECK_FALSE(mesh.start(books.call<&ledger::has_duplicates>()).finish());
}

task<void> push_slowly(int id) {
    const auto items = co_await durable::queue<int>::open("items");
    co_await items.push(id);
    co_await schedule_after(1s);
}

task<int> push_each_once(peer& /*self*/) {
    std::vector<task<void>> calls;
    calls.reserve(8);
    for (int id = 0; id < 8; ++id) calls.push_back(ignore_loss(remote(fn<push_slowly>, id)));
    co_await when_all(std::move(calls));
    const auto items = co_await durable::queue<int>::open("items");
    std::set<int> seen;
    while (const auto item = co_await items.try_pop(1h)) {
        if (!seen.insert(item->value).second) co_return 1;
    }
    co_return 0;
}

TEST_CASE("no kill makes a call with default options push twice", "[simulate][retries]") {
    covey_test::check_seeds(30, push_each_once, {.faults = {.kills = 1}});
}

}  // namespace covey_test_simulate_retries
