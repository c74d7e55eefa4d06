// on_every() and broadcast(): an outcome for each peer, in order; which errors are thrown; the bound.
#include <covey/call/on_every.hpp>

#include <covey/sched/pool.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <list>
#include <set>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_on_every {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

std::string whoami(context& ctx, const std::string& greeting) { return greeting + to_string(ctx.self()); }
std::uint64_t picky(context& ctx, std::uint64_t disliked) {
    if (ctx.self().value == disliked) throw std::domain_error("not here");
    return ctx.self().value;
}
counter told;
void note(std::uint64_t n) { told.add(static_cast<int>(n)); }

counter waiting;
std::atomic<std::uint64_t> trap{0};
task<int> waits_in_the_trap(context& ctx, int n) {
    if (ctx.self().value == trap.load()) {
        waiting.add();
        co_await schedule_after(24h);
    }
    co_return n;
}
counter running;
task<int> slow(int n) {
    running.add();
    co_await schedule_after(2ms);
    running.add(-1);
    co_return n;
}

template <class Peers>
task<std::vector<peer_result<std::string>>> ask_all(Peers peers) {
    co_return co_await on_every(peers, whoami, "I am ");
}

}  // namespace covey_test_on_every

template struct covey::expose<covey_test_on_every::whoami>;
template struct covey::expose<covey_test_on_every::picky>;
template struct covey::expose<covey_test_on_every::note>;
template struct covey::expose<covey_test_on_every::waits_in_the_trap>;
template struct covey::expose<covey_test_on_every::slow>;

namespace covey_test_on_every {

TEST_CASE("every peer answers for itself, in the order of asking", "[call][on_every]") {
    group peers(3);
    peer& a = peers[0];
    const std::vector<member> members = a.members();
    const std::vector<peer_result<std::string>> each = a.run(ask_all(members));
    REQUIRE(each.size() == 3);
    for (std::size_t i = 0; i < 3; ++i) {
        CHECK(each[i].peer == members[i].id());
        CHECK(each[i].value() == "I am " + to_string(members[i].id()));
    }
    // By ids, in a list, one of them twice.
    const std::list<peer_id> some{peers.id(2), peers.id(1), peers.id(2)};
    const std::vector<peer_result<std::string>> again = a.run(ask_all(some));
    REQUIRE(again.size() == 3);
    CHECK(again[0].value() == again[2].value());
    CHECK(again[1].peer == peers.id(1));
    CHECK(a.run(ask_all(std::vector<peer_id>{})).empty());

    told.reset();
    const std::vector<peer_result<void>> nothing = a.run(on_every(members, note, 1));
    CHECK(nothing.size() == 3);
    CHECK(nothing[1]);
    CHECK(told.value() == 3);
    const std::vector<peer_result<int>> lambda = a.run(on_every(members, [](int n) { return n * 2; }, 21));
    CHECK(*lambda[2] == 42);
}

TEST_CASE("a peer that fails, is unknown or is gone is its own outcome", "[call][on_every][waits]") {
    group peers(3);
    peer& a = peers[0];
    const std::vector<peer_id> asked{peers.id(0), peer_id{0x4711}, peers.id(1), peers.id(2)};
    const std::size_t disliked = GENERATE(0u, 2u);
    const auto each = a.run(try_on_every(asked, picky, asked[disliked].value));
    REQUIRE(each.size() == 4);
    CHECK_THROWS_AS(each[disliked].value(), remote_error);
    try {
        static_cast<void>(each[1].value());
        FAIL("an unknown peer answered");
    } catch (const error& e) {
        CHECK(e.code() == errc::unknown_peer);
        CHECK(e.peer() == asked[1]);
    }
    for (const std::size_t i : {0u, 2u, 3u}) {
        if (i != disliked) CHECK(each[i].value() == asked[i].value);
    }
}

TEST_CASE("on_every throws the first error, and cancels the other calls", "[call][on_every]") {
    group peers(3);
    peer& a = peers[0];
    CHECK_THROWS_AS(a.run(on_every(a.members(), picky, peers.id(2).value)), remote_error);
    trap = peers.id(1).value;
    const std::vector<peer_id> asked{peers.id(1), peer_id{0x4711}};
    CHECK(outcome_of(a, on_every(asked, waits_in_the_trap, 5)).code == errc::unknown_peer);
    CHECK(outcome_of(a, on_every(on(peers.id(1)), asked, slow, 5)).code == errc::bad_argument);
}

TEST_CASE("a peer that dies meanwhile does not hurt the others", "[call][on_every]") {
    group peers(3);
    trap = peers.id(1).value;
    waiting.reset();
    const std::vector<peer_id> asked{peers.id(1), peers.id(0), peers.id(2)};
    std::vector<peer_result<int>> each;
    std::thread caller([&] { each = peers[0].run(try_on_every(asked, waits_in_the_trap, 5)); });
    CHECK(waiting.reaches(1));
    peers[1].close();
    caller.join();
    REQUIRE(each.size() == 3);
    CHECK_FALSE(each[0]);
    CHECK_THROWS_AS(each[0].value(), error);
    CHECK(each[1].value() == 5);
    CHECK(each[2].value() == 5);
}

TEST_CASE("a deadline counts for each peer, a stop for all", "[call][on_every][waits]") {
    group peers(2);
    trap = peers.id(1).value;
    waiting.reset();
    const std::vector<peer_id> asked{peers.id(1), peers.id(0)};
    const auto each = peers[0].run(try_on_every({.deadline = 3s}, asked, waits_in_the_trap, 5));  // the other one must meet it
    REQUIRE(each.size() == 2);
    try {
        static_cast<void>(each[0].value());
        FAIL("it came out of the trap");
    } catch (const error& e) {
        CHECK(e.code() == errc::timed_out);
    }
    CHECK(each[1].value() == 5);

    const auto limited = [](std::vector<peer_id> all) -> task<void> {
        static_cast<void>(co_await timeout(on_every(all, waits_in_the_trap, 5), 20ms));
    };
    CHECK(outcome_of(peers[0], limited(asked)).code == errc::timed_out);
}

TEST_CASE("so many at a time, and no more", "[call][on_every]") {
    group peers(2);
    running.reset();
    std::vector<peer_id> asked;
    for (int i = 0; i < 300; ++i) asked.push_back(peers.id(static_cast<std::size_t>(i % 2)));
    const auto each = peers[0].run(on_every(asked, slow, 3));
    CHECK(std::all_of(each.begin(), each.end(), [](const auto& r) { return r.has_value() && *r == 3; }));
    CHECK(running.most() <= 64);
    CHECK(running.most() > 8);
}

TEST_CASE("on_every has a call in flight for each different peer", "[call][on_every]") {
    std::vector<peer_id> asked;
    for (std::uint64_t i = 0; i < 300; ++i) asked.push_back(peer_id{1 + i % 200});
    CHECK(detail::fan_out_width(asked) == 200);
}

TEST_CASE("a broadcast tells every member, this one too", "[call][on_every][broadcast]") {
    group peers(3);
    told.reset();
    const std::vector<peer_result<void>> each = peers[0].run(broadcast(note, 1));
    CHECK(each.size() == 3);
    std::set<std::uint64_t> whom;
    for (const auto& r : each) {
        CHECK(r);
        whom.insert(r.peer.value);
    }
    CHECK(whom == std::set<std::uint64_t>{peers.id(0).value, peers.id(1).value, peers.id(2).value});
    CHECK(told.reaches(3));
    static_cast<void>(peers[0].run(broadcast({.deadline = 10s}, note, 10)));
    CHECK(told.reaches(33));

    pool elsewhere(pool_options{.threads = 1});
    try {
        static_cast<void>(sync_wait(elsewhere, broadcast(note, 1)));
        FAIL("it ran without a peer");
    } catch (const error& e) {
        CHECK(e.code() == errc::no_peer);
    }
}

}  // namespace covey_test_on_every
