// Actors on the caller's own peer and on another one: what must hold is the same.
#include <covey/actor/spawn_actor.hpp>

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <atomic>
#include <chrono>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace covey_test_actor {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::group;

class diary {
public:
    void add(int n) { m_all.push_back(n); }
    task<void> add_slowly(int n) {
        m_all.push_back(n);
        co_await schedule_after(1ms);
        m_all.push_back(n);
    }
    std::vector<int> all() const { return m_all; }
    int at(std::size_t i) const { return m_all.at(i); }
    int caller_says(context& about, int n) const { return about.caller() == about.self() ? n : -n; }
    std::size_t length(const std::string& text, std::vector<std::string> more) {
        std::size_t n = text.size();
        for (const std::string& each : more) n += each.size();
        return n;
    }

private:
    std::vector<int> m_all;
};

/// On the peer itself, or on the second one.
struct place {
    place() : peers(2), where(GENERATE(0u, 1u)) {}
    template <class T, class... Args>
    actor<T> spawn(Args... args) {
        return peers[0].run(spawn_actor<T>(on(peers.id(where)), std::move(args)...));
    }
    template <class T>
    T run(task<T> t) {
        return peers[0].run(std::move(t));
    }
    group peers;
    std::size_t where;
};

TEST_CASE("function names show the user's code, not the library's wrappers", "[actor][function_table]") {
    function_table& table = function_table::instance();
    table.freeze();
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        const std::string name = table.at(i)->readable_name();
        if (std::string_view(table.at(i)->name).find("covey_test") == std::string_view::npos) continue;
        CHECK_THAT(name, Catch::Contains("covey_test") && !Catch::Contains("covey::detail"));
    }
}

TEST_CASE("an actor does what it is asked and told, one after the other, in order", "[actor]") {
    place here;
    const actor<diary> a = here.spawn<diary>();
    CHECK(a.where() == here.peers.id(here.where));
    const auto writes = [](actor<diary> to) -> task<std::vector<int>> {
        for (int i = 0; i < 3000; ++i) {  // more than the mailbox takes
            if (i % 100 == 0) {
                co_await to.tell<&diary::add_slowly>(i);
            } else if (i % 7 == 0) {
                co_await to.call<&diary::add>(i);
            } else {
                co_await to.tell<&diary::add>(i);
            }
        }
        co_return co_await to.call<&diary::all>();
    };
    std::vector<int> expected;
    for (int i = 0; i < 3000; ++i) {
        expected.push_back(i);
        if (i % 100 == 0) expected.push_back(i);
    }
    CHECK(here.run(writes(a)) == expected);
    CHECK(here.run(a.call<&diary::length>("four", std::vector<std::string>{"a", "bc"})) == 7);
    CHECK(here.run(a.call<&diary::caller_says>(3)) == (here.where == 0 ? 3 : -3));
}

TEST_CASE("many who call one actor each keep their order", "[actor]") {
    place here;
    const actor<diary> a = here.spawn<diary>();
    const auto writes = [](actor<diary> to, int who) -> task<void> {
        for (int i = 0; i < 200; ++i) {
            if (i % 3 == 0) {
                co_await to.call<&diary::add>(1000 * who + i);
            } else {
                co_await to.tell<&diary::add>(1000 * who + i);
            }
        }
    };
    std::vector<task<void>> writers;
    for (int who = 0; who < 20; ++who) writers.push_back(writes(a, who));
    here.run([](std::vector<task<void>> all) -> task<void> { co_await when_all(std::move(all)); }(std::move(writers)));
    const std::vector<int> all = here.run(a.call<&diary::all>());
    CHECK(all.size() == 4000);
    std::vector<int> next(20, 0);
    for (const int each : all) {
        const auto who = static_cast<std::size_t>(each / 1000);
        CHECK(each % 1000 == next[who]);
        ++next[who];
    }
}

TEST_CASE("what a method throws is its caller's, and the actor lives on", "[actor]") {
    place here;
    const actor<diary> a = here.spawn<diary>();
    try {
        here.run(a.call<&diary::at>(5u));
        FAIL("it throws");
    } catch (const remote_error& e) {
        CHECK(e.type_name() == "std::out_of_range");
        CHECK(e.peer() == here.peers.id(here.where));
    }
    here.run(a.tell<&diary::at>(5u));  // logged
    here.run(a.call<&diary::add>(1));
    CHECK(here.run(a.call<&diary::at>(0u)) == 1);
}

struct gate {
    static inline std::atomic<bool> is_taken{false};
    event opened;
    task<void> wait() {
        is_taken = true;
        co_await opened.wait();
    }
    void pass() {}
};

TEST_CASE("who gives up leaves the line, and who comes after him is served", "[actor]") {
    group peers(1);
    const actor<gate> a = peers[0].run(spawn_actor<gate>());
    const auto gives_up = [](actor<gate> at) -> task<int> {
        scope others;
        others.spawn(at.call<&gate::wait>());
        while (!gate::is_taken) co_await schedule();
        int timed_out = 0;
        for (int i = 0; i < 3; ++i) {
            try {
                co_await timeout(at.call<&gate::pass>(), 5ms);
            } catch (const error& e) {
                timed_out += e.code() == errc::timed_out;
            }
        }
        // The method itself is stopped, too.
        others.request_stop();
        co_await others.join();
        co_await at.call<&gate::pass>();
        co_return timed_out;
    };
    CHECK(peers[0].run(gives_up(a)) == 3);
}

// ---- cycles

struct link_of_chain {
    actor<link_of_chain> next;
    void follow(actor<link_of_chain> who) { next = std::move(who); }
    task<int> go(int steps) {
        if (steps == 0) co_return 0;
        const int further = co_await next.call<&link_of_chain::go>(steps - 1);
        co_return further + 1;
    }
    task<void> flood() {
        for (;;) co_await next.tell<&link_of_chain::nothing>();
    }
    void nothing() {}
};

TEST_CASE("a cycle of calls ends, and names who is in it", "[actor][waits]") {
    group peers(2);
    const std::size_t other = GENERATE(0u, 1u);  // two of three are there
    std::vector<actor<link_of_chain>> all;
    for (const std::size_t at : {std::size_t{0}, other, other}) all.push_back(peers[0].run(spawn_actor<link_of_chain>(on(peers.id(at)))));
    for (std::size_t i = 0; i < 3; ++i) peers[0].run(all[i].call<&link_of_chain::follow>(all[(i + 1) % 3]));
    CHECK(peers[0].run(all[0].call<&link_of_chain::go>(2)) == 2);
    try {
        peers[0].run(timeout(all[0].call<&link_of_chain::go>(3), 10s));
        FAIL("it cannot end");
    } catch (const remote_error& e) {
        const std::string text = e.what();
        INFO(text);
        CHECK(text.find("deadlock suspected") != std::string::npos);
        std::size_t names = 0;
        for (std::size_t at = text.find("link_of_chain of peer"); at != std::string::npos; at = text.find("link_of_chain of peer", at + 1))
            ++names;
        CHECK(names == 4);  // the first is the last as well
    }
    CHECK(peers[0].run(all[0].call<&link_of_chain::go>(2)) == 2);
    for (const auto& each : all) peers[0].run(each.call<&link_of_chain::follow>(actor<link_of_chain>()));
}

TEST_CASE("an actor that tells itself too much does not wait for itself", "[actor]") {
    group peers(1);
    const actor<link_of_chain> a = peers[0].run(spawn_actor<link_of_chain>({.mailbox = 10}));
    peers[0].run(a.call<&link_of_chain::follow>(a));
    CHECK_THROWS_AS(peers[0].run(a.call<&link_of_chain::flood>()), remote_error);
    peers[0].run(a.call<&link_of_chain::follow>(actor<link_of_chain>()));
}

/// Would rather have others go elsewhere than wait.
struct desk {
    static constexpr bool refuses_when_full = true;
    static inline covey_test_call::counter busy;
    static inline event free{false};
    int served = 0;
    task<void> work() {
        busy.add();
        co_await free.wait();
    }
    int serve() { return ++served; }
};

TEST_CASE("an actor that refuses has nobody wait who is one too many", "[actor]") {
    place here;
    desk::busy.reset();
    desk::free.reset();
    const actor<desk> a = here.peers[0].run(spawn_actor<desk>({.target = here.peers.id(here.where), .mailbox = 2}));
    std::thread first([&] { here.run(a.call<&desk::work>()); });
    CHECK(desk::busy.reaches(1));
    here.run(a.tell<&desk::serve>());
    here.run(a.tell<&desk::serve>());
    errc why{};
    try {
        here.run(a.call<&desk::serve>());
    } catch (const error& e) {
        why = static_cast<errc>(e.code().value());
        CHECK(std::string(e.what()).find("desk") != std::string::npos);
    }
    CHECK(why == errc::overloaded);
    if (here.where == 0) CHECK_THROWS_AS(here.run(a.tell<&desk::serve>()), error);
    desk::free.set();
    first.join();
    int served = 0;
    while (served < 3) {  // the two that were told have their turns first, and then there is room
        try {
            served = here.run(a.call<&desk::serve>());
        } catch (const error& e) {
            REQUIRE(e.code() == errc::overloaded);
        }
    }
    CHECK(served == 3);
}

TEST_CASE("who comes last to an actor that refuses is refused, whoever gets a thread first", "[actor]") {
    group peers(2, {}, 4);
    const actor<desk> a = peers[0].run(spawn_actor<desk>({.target = peers.id(1), .mailbox = 2}));
    for (int i = 0; i < 300; ++i) {
        desk::busy.reset();
        desk::free.reset();
        peers[0].run(a.tell<&desk::work>());
        REQUIRE(desk::busy.reaches(1));
        const auto three = [&]() -> task<int> {
            co_await a.tell<&desk::serve>();
            co_await a.tell<&desk::serve>();
            co_return co_await timeout(a.call<&desk::serve>(), 10s);
        };
        REQUIRE(covey_test_call::outcome_of(peers[0], three()).code == errc::overloaded);
        desk::free.set();
        const auto served = [&]() -> task<int> {
            for (;;) {  // until the two have had their turns
                try {
                    co_return co_await a.call<&desk::serve>();
                } catch (const error& e) {
                    if (e.code() != errc::overloaded) throw;
                }
            }
        };
        REQUIRE(peers[0].run(served()) == 3 * (i + 1));
    }
}

/// May be called by what it calls.
struct countdown {
    static constexpr bool is_reentrant = true;
    actor<countdown> other;
    std::vector<int> seen;
    void follow(actor<countdown> who) { other = std::move(who); }
    task<int> from(int n) {
        seen.push_back(n);
        if (n == 0) co_return 0;
        const int calls = co_await other.call<&countdown::from>(n - 1);
        seen.push_back(n);
        co_return calls + 1;
    }
    std::vector<int> all() const { return seen; }
};

TEST_CASE("a reentrant actor is called by what it waits for", "[actor]") {
    place here;
    const actor<countdown> a = here.spawn<countdown>();
    const actor<countdown> b = here.peers[0].run(spawn_actor<countdown>(on(here.peers.id(0))));
    here.run(a.call<&countdown::follow>(b));
    here.run(b.call<&countdown::follow>(a));
    CHECK(here.run(a.call<&countdown::from>(5)) == 5);
    CHECK(here.run(a.call<&countdown::all>()) == std::vector{5, 3, 1, 1, 3, 5});
    CHECK(here.run(b.call<&countdown::all>()) == std::vector{4, 2, 0, 2, 4});
    here.run(a.call<&countdown::follow>(actor<countdown>()));
    here.run(b.call<&countdown::follow>(actor<countdown>()));
}

/// Is called as if it were a diary by what it waits for.
struct mistaken {
    static constexpr bool is_reentrant = true;
    bool waits = false;
    task<bool> ask(actor<mistaken> other, actor<mistaken> self) {
        waits = true;
        const bool is_refused = co_await other.call<&mistaken::call_as_diary>(std::move(self));
        co_await schedule_after(10ms);
        waits = false;
        co_return is_refused;
    }
    task<bool> call_as_diary(actor<mistaken> who) const {
        co_await schedule_after(10ms);
        const actor<diary> wrong(who.as_object());
        try {
            co_await wrong.call<&diary::add>(1);
        } catch (const error& e) {
            co_return e.code() == errc::bad_message;
        }
        co_return false;
    }
    bool is_waiting() const { return waits; }
};

TEST_CASE("a call of another type that comes within a turn does not end that", "[actor]") {
    group peers(2);
    const actor<mistaken> a = peers[0].run(spawn_actor<mistaken>(on(peers.id(0))));
    const actor<mistaken> b = peers[0].run(spawn_actor<mistaken>(on(peers.id(1))));
    const auto both = [](actor<mistaken> first, actor<mistaken> second) -> task<std::pair<bool, bool>> {
        scope beside;
        future<bool> asked = beside.spawn_future(first.call<&mistaken::ask>(second, first));
        co_await schedule_after(5ms);
        const bool has_come_between = co_await first.call<&mistaken::is_waiting>();
        const bool is_refused = co_await std::move(asked);
        co_await beside.join();
        co_return std::pair(is_refused, has_come_between);
    };
    CHECK(peers[0].run(both(a, b)) == std::pair(true, false));
}

/// Some of its methods wait for others of it.
class letter_box {
public:
    void post(int n) {
        m_last.store(n);
        m_posted.set();
    }
    task<int> next() const {
        co_await m_posted.wait();
        co_return m_last.load();
    }
    using runs_beside = methods<&letter_box::next>;

private:
    std::atomic<int> m_last{0};
    mutable event m_posted;
};

TEST_CASE("methods that run beside others do not hold them up", "[actor]") {
    place here;
    const actor<letter_box> box = here.spawn<letter_box>();
    const auto waits = [](actor<letter_box> at) -> task<int> {
        scope readers;
        std::vector<future<int>> all;
        for (int i = 0; i < 5; ++i) all.push_back(readers.spawn_future(at.call<&letter_box::next>()));
        co_await at.call<&letter_box::post>(7);
        int sum = 0;
        for (future<int>& each : all) sum += co_await std::move(each);
        co_await readers.join();
        co_return sum;
    };
    CHECK(here.run(waits(box)) == 35);
    here.run(box.stop());
}

// ---- life

struct guest {
    static inline covey_test_call::counter started, ended, there;
    explicit guest(int n) : number(n) { there.add(); }
    guest(const guest&) = delete;
    guest& operator=(const guest&) = delete;
    ~guest() { there.add(-1); }
    task<void> on_start() {
        co_await schedule();
        started.add();
    }
    task<void> on_stop() {
        co_await schedule_after(1ms);
        ended.add();
    }
    int who() const { return number; }
    int number;
};

TEST_CASE("an actor ends after its last handle, wherever that was", "[actor]") {
    guest::started.reset();
    guest::ended.reset();
    {
        place here;
        actor<guest> a = here.spawn<guest>(7);
        CHECK(guest::started.value() == 1);
        // One handle goes to the other peer and stays there in an actor, as long as that lives.
        struct keeper {
            actor<guest> kept;
            void keep(actor<guest> who) { kept = std::move(who); }
            task<int> ask() { return kept.call<&guest::who>(); }
        };
        actor<keeper> k = here.peers[0].run(spawn_actor<keeper>(on(here.peers.id(1))));
        here.run(k.call<&keeper::keep>(a));
        a.release();
        CHECK(here.run(k.call<&keeper::ask>()) == 7);
        CHECK(guest::ended.value() == 0);
        k.release();
        CHECK(guest::ended.reaches(1));
        CHECK(guest::there.sinks_to(0));
        a = here.spawn<guest>(8);
        static_cast<void>(a);
    }
    CHECK(guest::there.value() == 0);  // with its peer
}

TEST_CASE("calls of an actor that was stopped say so", "[actor]") {
    place here;
    const actor<diary> a = here.spawn<diary>();
    here.run(a.stop());
    CHECK(covey_test_call::outcome_of(here.peers[0], a.call<&diary::add>(1)).code == errc::actor_lost);
}

TEST_CASE("calls of an actor whose peer is gone end with an error", "[actor]") {
    group peers(2);
    const actor<diary> a = peers[0].run(spawn_actor<diary>(on(peers.id(1))));
    peers[0].run(a.call<&diary::add>(1));
    peers[1].leave();
    CHECK_THROWS_AS(peers[0].run(a.call<&diary::add>(1)), error);
    const actor<diary> nothing;
    CHECK_THROWS_AS(peers[0].run(nothing.call<&diary::add>(1)), error);
}

}  // namespace covey_test_actor
