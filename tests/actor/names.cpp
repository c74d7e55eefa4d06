// Actors with names: found from every peer, one of each name, and there after their peer has gone.
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>

#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <functional>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace covey_test_names {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::counter;
using covey_test_call::group;

/// Travels as it is.
struct ledger {
    std::vector<int> all;
    int add(int n) {
        all.push_back(n);
        return static_cast<int>(all.size());
    }
    int fail() { throw std::runtime_error("no such account"); }
    std::vector<int> read() const { return all; }
};

/// Says itself what is to be kept.
class account {
public:
    explicit account(int start) : m_sum(start) {}
    int pay(int n) { return m_sum += n; }
    int sum() const { return m_sum; }
    int snapshot() const { return m_sum; }
    static account restore(int sum) { return account(sum); }

private:
    int m_sum;
    [[maybe_unused]] int* m_does_not_travel = nullptr;
};

/// Runs under a lease, and knows its token.
struct writer {
    std::uint64_t token = 0;
    void on_start(std::uint64_t t) { token = t; }
    std::uint64_t current() const { return token; }
    int snapshot() const { return 0; }
    static writer restore(int) { return {}; }
};

TEST_CASE("an actor whose name is under a lease goes on with a higher token", "[actor][names]") {
    group peers(4);
    const std::vector<peer_id> voters{peers.id(0), peers.id(1), peers.id(2)};
    const actor<writer> a = peers[0].run(spawn_actor<writer>({.target = peers.id(3), .name = "writer", .restarts = 3, .voters = voters}));
    const peer_id begun = a.where();
    const std::uint64_t first = peers[1].run(a.call<&writer::current>());
    CHECK(first > 0);
    peers.destroy(3);  // which gives the lease back
    CHECK(peers[1].run(timeout(a.call<&writer::current>(), 20s)) > first);
    CHECK(a.where() != begun);
    try {
        peers[0].run(spawn_actor<writer>({.voters = std::span(voters).first(2)}));
        FAIL("two voters can disagree");
    } catch (const error& e) {
        CHECK(e.code() == errc::bad_argument);
        CHECK(std::string(e.what()).find("an odd number of voters") != std::string::npos);
    }
    peers[0].run(a.stop());
    lease free = peers[0].run(hold_lease("actor writer", voters, {.deadline = 4s}));  // before it would run out
    CHECK(free.is_held());
}

TEST_CASE("a peer says what happens to its actors with names", "[actor][names]") {
    group peers(2);
    const auto first = [](stream<name_event>& all) -> task<name_event> {
        std::optional<name_event> next = co_await all.next();
        co_return next ? std::move(*next) : name_event{};
    };
    const auto begin = []() -> task<stream<name_event>> { co_return name_events(); };
    stream<name_event> events = peers[0].run(begin());
    const actor<ledger> a = peers[1].run(spawn_actor<ledger>({.target = peers.id(0), .name = "books"}));
    name_event e = peers[0].run(first(events));
    CHECK((e.is == name_event::what::begun && e.name == "books"));
    peers[1].run(a.stop());
    e = peers[0].run(first(events));
    CHECK((e.is == name_event::what::ended && e.name == "books" && e.why == "it was stopped"));
    CHECK_THROWS_AS(name_events(), error);
    events = {};
}

TEST_CASE("options keep a name that was computed, as a variable and inside co_await", "[actor][names][waits]") {
    group peers(1);
    const std::string bank = "accounts-of-the-bank/";
    const actor_options ann{.name = bank + "ann"}, bob{.name = bank + "bob"};
    const auto open = [](std::string prefix) -> task<actor<ledger>> { co_return co_await get_or_spawn<ledger>({.name = prefix + "eve"}); };
    CHECK(peers[0].run(get_or_spawn<ledger>(ann)).name() == bank + "ann");
    CHECK(peers[0].run(get_or_spawn<ledger>(bob)).name() == bank + "bob");
    CHECK(peers[0].run(open(bank)).name() == bank + "eve");
    CHECK_THROWS_WITH(peers[0].run(get_or_spawn<ledger>(std::string(300, 'x'))), Catch::Contains("at most 200 bytes"));
}

TEST_CASE("an actor is found by its name from every peer", "[actor][names][waits]") {
    group peers(3);
    const actor<ledger> a = peers[0].run(spawn_actor<ledger>({.target = peers.id(1), .name = "books"}));
    CHECK(a.name() == "books");
    for (std::size_t i = 0; i < 3; ++i) {
        const std::optional<actor<ledger>> found = peers[i].run(find<ledger>("books"));
        REQUIRE(found);
        CHECK(found->where() == peers.id(1));
        CHECK(peers[i].run(found->call<&ledger::add>(static_cast<int>(i))) == static_cast<int>(i) + 1);
    }
    CHECK(peers[2].run(a.call<&ledger::read>()) == std::vector{0, 1, 2});
    CHECK_FALSE(peers[1].run(find<ledger>("cooks")));
    try {
        peers[2].run(spawn_actor<ledger>({.name = "books"}));
        FAIL("there is one");
    } catch (const error& e) {
        CHECK(e.code() == errc::name_taken);
        CHECK(std::string(e.what()).find("on peer " + to_string(peers.id(1))) != std::string::npos);
    }
    // Another class is no such actor.
    const std::optional<actor<account>> other = peers[0].run(find<account>("books"));
    REQUIRE(other);
    CHECK_THROWS_AS(peers[0].run(other->call<&account::sum>()), error);
    try {
        peers[0].run(a.call<&ledger::fail>());
        FAIL("it throws");
    } catch (const remote_error& e) {
        CHECK(e.type_name() == "std::runtime_error");
        CHECK(e.message() == "no such account");
    }
    peers[0].run(a.stop());
    CHECK_FALSE(peers[2].run(find<ledger>("books")));
    try {
        peers[2].run(a.call<&ledger::read>());
        FAIL("it has ended");
    } catch (const error& e) {
        CHECK(e.code() == errc::actor_lost);
    }
    const actor<ledger> next = peers[0].run(spawn_actor<ledger>({.name = "books"}));
    CHECK(peers[1].run(next.call<&ledger::read>()).empty());
}

TEST_CASE("of many who want a name one gets it", "[actor][names][waits]") {
    group peers(4, {}, 2);
    const auto ask = []() -> task<int> {
        actor<account> same = co_await get_or_spawn<account>("till", 100);
        co_return co_await same.call<&account::pay>(1);
    };
    std::vector<std::thread> threads;
    std::vector<int> sums(4);
    for (std::size_t i = 0; i < 4; ++i) threads.emplace_back([&, i] { sums[i] = peers[i].run(ask()); });
    for (std::thread& t : threads) t.join();
    std::sort(sums.begin(), sums.end());
    CHECK(sums == std::vector{101, 102, 103, 104});
}

TEST_CASE("an actor with replicas goes on when its peer dies, and each call has counted once", "[actor][names]") {
    group peers(4);
    const actor<ledger> a = peers[0].run(spawn_actor<ledger>({.target = peers.id(3), .name = "books", .replicas = 2}));
    const auto writes = [](actor<ledger> to, int first) -> task<void> {
        for (int i = 0; i < 200; ++i) co_await to.call<&ledger::add>(first + i);
    };
    const auto kill = [&] {
        while (peers[0].run(a.call<&ledger::read>()).size() < 100) {}
        peers[3].close();
    };
    std::thread killer(kill);
    std::thread other([&] { peers[2].run(writes(*peers[2].run(find<ledger>("books")), 1000)); });
    peers[1].run(writes(*peers[1].run(find<ledger>("books")), 0));
    other.join();
    killer.join();
    const std::vector<int> all = peers[0].run(a.call<&ledger::read>());
    CHECK(a.where() != peers.id(3));
    CHECK(all.size() == 400);
    std::vector<int> next{0, 1000};
    for (const int each : all) {
        int& expected = next[each >= 1000];
        CHECK(each == expected);
        ++expected;
    }
}

TEST_CASE("a reply waits for a replica on a peer that has just joined", "[actor][names]") {
    group peers(1);
    const actor<ledger> a = peers[0].run(spawn_actor<ledger>({.name = "books", .replicas = 1}));
    peer_config config;
    config.threads = 1;
    config.join = {to_string(peers[0].address())};
    peer late(config);
    late.run(late.wait_for_members(2, covey_test_call::patience));
    peers[0].run(peers[0].wait_for_members(2, covey_test_call::patience));
    peers[0].run(a.call<&ledger::add>(7));
    const std::vector<name_info> hosted = peers[0].run(names_at(peers.id(0)));
    REQUIRE(hosted.size() == 1);
    CHECK(hosted[0].keepers == std::vector{late.id()});
    const actor<ledger> same = *late.run(find<ledger>("books"));
    peers[0].close();
    CHECK(late.run(same.call<&ledger::read>()) == std::vector{7});
}

TEST_CASE("an actor without replicas begins anew from its arguments, so often and not more", "[actor][names]") {
    group peers(4);
    const actor<account> a = peers[0].run(spawn_actor<account>({.target = peers.id(3), .restarts = 1}, 7));
    CHECK(peers[0].run(a.call<&account::pay>(1)) == 8);
    peers[3].close();
    CHECK(peers[0].run(a.call<&account::pay>(1)) == 8);
    CHECK(a.where() != peers.id(3));
}

/// As it begins for the second time nobody else is left who knows of it, and it fails.
struct unlucky {
    static inline std::atomic<int> starts{0};
    static inline std::function<void(peer_id)> alone;
    void on_start(context& about) {
        if (++starts != 2) return;
        alone(about.self());
        throw std::runtime_error("not now");
    }
    int count() const { return starts; }
};

TEST_CASE("an actor whose restart fails is not forgotten, though the others who kept its name have died", "[actor][names][waits]") {
    group peers(3);
    std::atomic<std::size_t> last{3};
    unlucky::alone = [&](peer_id left) {
        for (std::size_t i = 0; i < 2; ++i) {
            if (peers.id(i) != left) {
                peers[i].close();
            } else {
                last = i;
            }
        }
    };
    unlucky::starts = 0;
    const actor<unlucky> a = peers[2].run(spawn_actor<unlucky>({.target = peers.id(2), .name = "unlucky", .restarts = 3}));
    CHECK(peers[2].run(a.call<&unlucky::count>()) == 1);
    peers[2].close();
    for (const time_point end = peers[2].env().now() + covey_test_call::patience; last == 3 && peers[2].env().now() < end;)
        std::this_thread::yield();
    REQUIRE(last != 3);
    const auto ask = []() -> task<int> {
        const std::optional<actor<unlucky>> found = co_await find<unlucky>("unlucky");
        co_return found ? co_await found->call<&unlucky::count>() : 0;
    };
    CHECK(peers[last].run(ask()) == 3);
}

TEST_CASE("who does not want to wait for a restart gets the error", "[actor][names]") {
    group peers(4);
    const actor<account> a = peers[0].run(spawn_actor<account>({.target = peers.id(3), .restarts = 1}, 7));
    CHECK(peers[0].run(a.call<&account::pay>(1)) == 8);
    peers[3].close();
    CHECK_THROWS_AS(peers[0].run(a.call_with<&account::pay>({.retry_on = {}}, 1)), error);
    CHECK(peers[0].run(a.call<&account::pay>(1)) == 8);
}

TEST_CASE("what a peer has moves on when it leaves", "[actor][names]") {
    group peers(3);
    const actor<account> a = peers[0].run(spawn_actor<account>({.target = peers.id(2), .name = "till", .restarts = 1}, 5));
    CHECK(peers[0].run(a.call<&account::pay>(5)) == 10);
    peers[2].leave();
    CHECK(peers[0].run(a.call<&account::pay>(5)) == 15);
}

/// Made when it is called.
struct cart {
    cart() = default;
    explicit cart(std::string key) : owner(std::move(key)) {}
    std::string owner;
    std::vector<std::string> things;
    static inline counter begun, ended;

    void on_start() { begun.add(); }
    void on_stop() { ended.add(); }
    std::size_t put(std::string thing) {
        things.push_back(std::move(thing));
        return things.size();
    }
    std::string show() const { return owner + ": " + std::to_string(things.size()); }
    std::vector<std::string> snapshot() const {
        std::vector<std::string> all = things;
        all.push_back(owner);
        return all;
    }
    static cart restore(std::vector<std::string> all) {
        cart c(all.back());
        all.pop_back();
        c.things = std::move(all);
        return c;
    }
};

TEST_CASE("an actor is made when it is first called, once for all", "[actor][names]") {
    group peers(3);
    cart::begun.reset();
    const auto get = [&](std::size_t at, const char* key) { return peers[at].run(get_actor<cart>(key)); };
    const actor<cart> annas = get(0, "anna");
    CHECK(cart::begun.value() == 0);
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < 3; ++i) threads.emplace_back([&, i] { peers[i].run(get(i, "anna").call<&cart::put>("hat")); });
    for (std::thread& t : threads) t.join();
    CHECK(peers[0].run(annas.call<&cart::show>()) == "anna: 3");
    CHECK(peers[1].run(get(1, "ben").call<&cart::show>()) == "ben: 0");
    CHECK(cart::begun.value() == 2);
    peers[2].run(annas.stop());
    CHECK(peers[0].run(annas.call<&cart::show>()) == "anna: 0");
    std::size_t known = 0;
    for (std::size_t i = 0; i < 3; ++i) {
        for (const name_info& each : peers[0].run(names_at(peers.id(i))))
            known += each.type == "covey_test_names::cart" && each.keepers.size() == 2;
    }
    CHECK(known == 2);
}

TEST_CASE("an actor that nobody calls rests, and is as it was when somebody does", "[actor][names][waits]") {
    group peers(2);
    cart::begun.reset();
    cart::ended.reset();
    // It must not rest between two consecutive calls.
    const actor<cart> a = peers[0].run(spawn_actor<cart>({.target = peers.id(1), .name = "cart", .rests_after = 3s}, "cleo"));
    CHECK(peers[0].run(a.call<&cart::put>("hat")) == 1);
    CHECK(cart::ended.reaches(1));
    CHECK(peers[0].run(a.call<&cart::put>("coat")) == 2);
    CHECK(peers[0].run(a.call<&cart::show>()) == "cleo: 2");
    CHECK(cart::begun.value() == 2);
}

}  // namespace covey_test_names
