// What becomes of a group when one of its ranks dies, leaves, stops, or does something else than the others.
#include <covey/group/cpu_group.hpp>

#include <covey/task/event.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <latch>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_group_failures {

using namespace covey;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using namespace std::chrono_literals;

/// One `f(group)` for each peer, which may end in different ways.
template <class... F>
std::vector<outcome> each(covey_test_call::group& peers, F... f) {
    std::vector<outcome> ended(sizeof...(F));
    std::vector<std::thread> threads;
    std::size_t i = 0;
    (threads.emplace_back([&, place = i++] {
        ended[place] = outcome_of(peers[place], [](std::size_t ranks, F run) -> task<void> {
            cpu_group g = co_await cpu_group::join("each", ranks, patience);
            co_await run(std::move(g));
        }(sizeof...(F), f));
    }),
     ...);
    for (std::thread& t : threads) t.join();
    return ended;
}

task<int> sum_of_ones(const cpu_group& g) {
    std::vector<int> one{1};
    co_await g.all_reduce(one, sum);
    co_return one[0];
}

TEST_CASE("ranks that are left when one dies form the next epoch", "[group][failures]") {
    covey_test_call::group peers(3);
    std::latch all_joined(3);
    const auto goes_on = [&](cpu_group g) -> task<void> {
        all_joined.count_down();
        try {
            for (;;) static_cast<void>(co_await sum_of_ones(g));
        } catch (const error& e) {
            if (e.code() != errc::group_broken) throw;
            if (e.peer() != peers.id(2)) throw std::runtime_error(std::string("another peer is named: ") + e.what());
        }
        g = co_await g.again(patience);
        if (g.epoch() != 2 || g.size() != 2) throw std::runtime_error("another epoch");
        if (co_await sum_of_ones(g) != 2) throw std::runtime_error("another sum");
    };
    std::thread death([&] {
        all_joined.wait();
        peers[2].close();
    });
    const auto ended = each(peers, goes_on, goes_on, [&](cpu_group g) -> task<void> {
        all_joined.count_down();
        for (;;) static_cast<void>(co_await sum_of_ones(g));
    });
    death.join();
    for (std::size_t i = 0; i < 2; ++i) {
        INFO(ended[i].text);
        CHECK(ended[i].ended);
    }
    CHECK_FALSE(ended[2].ended);
}

TEST_CASE("a rank that waits for nobody's data learns of a death nevertheless", "[group][failures]") {
    covey_test_call::group peers(3);
    std::latch all_joined(3);
    std::optional<cpu_group> never_left;  // as that of a process that is killed
    std::thread death([&] {
        all_joined.wait();
        peers[1].close();
    });
    // Rank by rank they wait for each other, and none of them for the one that dies.
    const auto waits = [&](cpu_group g) -> task<void> {
        all_joined.count_down();
        const std::size_t dead = peers.id(1) == g.members()[0] ? 0 : peers.id(1) == g.members()[1] ? 1 : 2;
        std::vector<int> never(1);
        co_await g.receive(never, 3 - dead - g.rank());
    };
    const auto dies = [&](cpu_group g) -> task<void> {
        never_left.emplace(std::move(g));
        all_joined.count_down();
        co_return;
    };
    const auto ended = each(peers, waits, dies, waits);
    death.join();
    for (const std::size_t i : {0u, 2u}) {
        INFO(ended[i].text);
        CHECK(ended[i].code == errc::group_broken);
        CHECK(ended[i].peer == peers.id(1));
    }
}

TEST_CASE("a rank that leaves is missed by whoever needs it, and by nobody else", "[group][failures]") {
    covey_test_call::group peers(3);
    const auto stays = [&](cpu_group g) -> task<void> {
        const std::size_t left = peers.id(0) == g.members()[0] ? 0 : peers.id(0) == g.members()[1] ? 1 : 2;
        const std::size_t other = 3 - left - g.rank();
        for (int i = 0; i < 200; ++i) {
            std::vector<int> in(1), out{i};
            co_await when_all(g.send(out, other), g.receive(in, other));
            if (in != out) throw std::runtime_error("another message");
        }
        co_await g.barrier();
    };
    const auto ended = each(peers, [](cpu_group) -> task<void> { co_return; }, stays, stays);
    CHECK(ended[0].ended);
    for (const std::size_t i : {1u, 2u}) {
        INFO(ended[i].text);
        CHECK(ended[i].code == errc::group_broken);
        CHECK_THAT(ended[i].text, Catch::Contains("has left it"));
    }
}

TEST_CASE("an operation that is stopped ends the group for all", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto ended = each(
        peers,
        [](cpu_group g) -> task<void> {
            std::vector<double> all(1'000'000, 1);
            // The other rank does not come.
            co_await timeout(g.all_reduce(all, sum), 50ms);
        },
        [](cpu_group g) -> task<void> {
            std::vector<int> in(1);
            co_await g.receive(in, 1 - g.rank());
        });
    INFO(ended[0].text << '\n' << ended[1].text);
    CHECK(ended[0].code == errc::timed_out);
    CHECK(ended[1].code == errc::group_broken);
    CHECK_THAT(ended[1].text, Catch::Contains("was asked to stop") && Catch::Contains("all_reduce of 1000000"));
}

TEST_CASE("ranks that do not do the same are told so", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto ended = each(
        peers,
        [](cpu_group g) -> task<void> {
            std::vector<float> all(10);
            co_await g.all_reduce(all, sum);
        },
        [](cpu_group g) -> task<void> {
            std::vector<float> all(20);
            co_await g.all_reduce(all, sum);
        });
    for (const outcome& o : ended) {
        INFO(o.text);
        CHECK((o.code == errc::group_broken || o.code == errc::bad_argument));
        CHECK_THAT(o.text, Catch::Contains("all_reduce of 10 ") && Catch::Contains("all_reduce of 20 "));
    }
}

TEST_CASE("ranks that each take themselves for the root are told so", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto broadcasts = [](cpu_group g) -> task<void> {
        std::vector<int> all(10);
        co_await g.broadcast(all, g.rank());
    };
    for (const outcome& o : each(peers, broadcasts, broadcasts)) {
        INFO(o.text);
        CHECK((o.code == errc::group_broken || o.code == errc::bad_argument));
        CHECK_THAT(o.text, Catch::Contains("not at the same operation"));
    }
}

TEST_CASE("a rank that goes on after naming an invalid root gets no data of another operation", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto broadcasts = [](cpu_group g) -> task<void> {
        std::vector<int> value{g.rank() == 0 ? 11 : 0};
        try {
            co_await g.broadcast(value, g.rank() == 0 ? 0 : std::size_t{1} << 32);
        } catch (const error& e) {
            if (g.rank() == 0 || e.code() != errc::bad_argument) throw;
        }
        co_await g.broadcast(value);
        if (g.rank() != 0) throw std::runtime_error("it received " + std::to_string(value[0]));
    };
    for (const outcome& o : each(peers, broadcasts, broadcasts)) {
        INFO(o.text);
        CHECK(o.code == errc::group_broken);
        CHECK_THAT(o.text, Catch::Contains("the root does not exist"));
    }
}

TEST_CASE("who leaves a broken group is not waited for", "[group][failures]") {
    covey_test_call::group peers(3);
    const auto fails = [](const cpu_group& g) -> task<bool> {
        std::vector<int> one{1};
        try {
            for (;;) co_await g.all_reduce(one, sum);
        } catch (const error& e) {
            co_return e.code() == errc::group_broken;
        }
    };
    const auto ended = each(
        peers,
        [&](cpu_group g) -> task<void> {
            if (!co_await fails(g)) throw std::runtime_error("another error");
            const auto begin = std::chrono::steady_clock::now();
            g = co_await g.again(patience);
            if (g.size() != 1) throw std::runtime_error(std::to_string(g.size()) + " ranks");
            if (std::chrono::steady_clock::now() - begin > 20s) throw std::runtime_error("it took too long");
        },
        [&](cpu_group g) -> task<void> { static_cast<void>(co_await fails(g)); },  // and that is all
        [](cpu_group g) -> task<void> {
            std::vector<int> one{1};
            co_await timeout(g.receive(one, g.rank()), 50ms);  // nobody sends that
        });
    INFO(ended[0].text);
    CHECK(ended[0].ended);
    CHECK(ended[1].ended);
    CHECK(ended[2].code == errc::timed_out);
}

TEST_CASE("a reduction that throws ends the group for all, and says why", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto reduces = [](cpu_group g) -> task<void> {
        std::vector<int> all(10);
        co_await g.all_reduce(all, [rank = g.rank()](int a, int b) { return rank == 0 ? throw std::runtime_error("of its own") : a + b; });
    };
    std::vector<outcome> ended(2);
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < 2; ++i) {
        threads.emplace_back([&, i] {
            try {
                ended[i] = outcome_of(peers[i], [](auto run) -> task<void> {
                    cpu_group g = co_await cpu_group::join("throws", 2, patience);
                    co_await run(std::move(g));
                }(reduces));
            } catch (const std::runtime_error& e) {
                ended[i].text = e.what();
            }
        });
    }
    for (std::thread& t : threads) t.join();
    for (const outcome& o : ended) {
        CHECK_FALSE(o.ended);
        CHECK_THAT(o.text, Catch::Contains("of its own"));
    }
}

TEST_CASE("a group that cannot form says how far it came", "[group][failures]") {
    covey_test_call::group peers(2);
    const auto join = [](std::size_t ranks, duration limit) -> task<void> {
        static_cast<void>(co_await cpu_group::join("lonely", ranks, limit));
    };
    const outcome late = outcome_of(peers[0], join(2, 500ms));
    CHECK(late.code == errc::timed_out);
    CHECK_THAT(late.text, Catch::Contains("\"lonely\"") && Catch::Contains("500 ms") && Catch::Contains("1 ranks joined") &&
                              Catch::Contains("expected 2"));
    CHECK(outcome_of(peers[0], join(0, 1s)).code == errc::bad_argument);
    CHECK(outcome_of(peers[0], join(100'000, 1s)).code == errc::bad_argument);

    // Two that want different numbers of ranks: the later one is told at once, and the other one goes on waiting.
    std::vector<outcome> both(2);
    std::thread other([&] { both[1] = outcome_of(peers[1], join(3, 3s)); });
    both[0] = outcome_of(peers[0], join(2, 3s));
    other.join();
    const outcome& refused = both[both[0].code == errc::bad_argument ? 0 : 1];
    const outcome& waited = both[&refused == &both[0] ? 1 : 0];
    CHECK(refused.code == errc::bad_argument);
    CHECK_THAT(refused.text, Catch::Contains("3 ranks here") || Catch::Contains("2 ranks here"));
    CHECK(waited.code == errc::timed_out);
}

TEST_CASE("a peer is one rank of a group", "[group][failures]") {
    covey_test_call::group peers(1, {}, 2);
    const outcome twice = outcome_of(peers[0], []() -> task<void> {
        const auto join = []() -> task<void> { static_cast<void>(co_await cpu_group::join("one", 2, 5s)); };
        co_await when_all(join(), join());
    }());
    CHECK(twice.code == errc::bad_argument);
    CHECK_THAT(twice.text, Catch::Contains("is already joining the group \"one\""));
}

TEST_CASE("who joins while the others form the next epoch is in it", "[group][failures]") {
    covey_test_call::group peers(3);
    event has_formed;
    const auto old = [&](covey_test_call::group& all, std::size_t i) {
        return outcome_of(all[i], [](event& formed) -> task<void> {
            cpu_group g = co_await cpu_group::join("grows", 2, patience);
            formed.set();
            // As often as it takes until the newcomer waits by then.
            while (g.size() != 3) g = co_await g.again(patience);
            if (co_await sum_of_ones(g) != 3) throw std::runtime_error("another sum");
        }(has_formed));
    };
    std::vector<outcome> ended(3);
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < 2; ++i) threads.emplace_back([&, i] { ended[i] = old(peers, i); });
    threads.emplace_back([&] {
        ended[2] = outcome_of(peers[2], [](event& formed) -> task<void> {
            co_await formed.wait();
            const cpu_group g = co_await cpu_group::join("grows", 3, patience);
            if (co_await sum_of_ones(g) != 3) throw std::runtime_error("another sum");
        }(has_formed));
    });
    for (std::thread& t : threads) t.join();
    for (const outcome& o : ended) {
        INFO(o.text);
        CHECK(o.ended);
    }
}

}  // namespace covey_test_group_failures
