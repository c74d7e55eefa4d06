// A function on several peers, while some of them die and others come.
#include <call/support.hpp>

#include <covey/covey.hpp>
#include <covey/place/team.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_teams {

using namespace covey;
using covey_test_call::counter;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using namespace std::chrono_literals;

/// What a test's team commits, and gives in the end.
struct history {
    std::vector<std::uint64_t> sizes;  ///< of each epoch that has committed something
    std::uint64_t steps = 0;
};

counter steps;    // of rank 0, in all
counter running;  // calls of a team's function

struct is_running {
    is_running() { running.add(); }
    is_running(const is_running&) = delete;
    is_running& operator=(const is_running&) = delete;
    ~is_running() { running.add(-1); }
};

/// Counts together with the others, until the team has changed so often and then has so many places, for some steps.
task<history> count_together(team& mine, std::uint64_t changes, std::uint64_t last_size) {
    const is_running here;
    history now;
    co_await mine.restore(now);
    const std::uint64_t at_first = now.steps;
    const cpu_group peers = co_await mine.join();
    now.sizes.push_back(mine.size());
    for (;;) {
        std::vector<std::uint64_t> sums{1, now.steps};
        co_await peers.all_reduce(sums, sum);
        if (sums[0] != mine.size()) throw std::runtime_error("another number of ranks");
        if (sums[1] != now.steps * mine.size()) throw std::runtime_error("the ranks are not at the same step");
        ++now.steps;
        co_await mine.commit(peers, now);
        if (peers.rank() == 0) steps.add();
        if (now.sizes.size() > changes && mine.size() == last_size && now.steps >= at_first + 3) co_return now;
    }
}

/// Ends only when it is asked to.
task<void> wait_together(team& mine) {
    const is_running here;
    const cpu_group peers = co_await mine.join();
    std::vector<int> never(1);
    co_await peers.receive(never, peers.rank());
}

task<int> fail_at_one(team& mine, std::uint64_t who) {
    const cpu_group peers = co_await mine.join();
    if (mine.call().self().value == who) throw std::runtime_error("no more ink");
    co_await peers.barrier();
    co_return 1;
}

/// As a GPU that is lost has it.
task<std::uint64_t> lose_gpu(team& mine, std::uint64_t who) {
    const cpu_group peers = co_await mine.join();
    if (mine.call().self().value == who) throw error(errc::gpu_context_lost, "an illegal memory access");
    co_await peers.barrier();
    co_return mine.size();
}

task<std::vector<double>> give_much(team&, std::size_t n) { co_return std::vector<double>(n, 0.5); }

/// Says that a group is broken, which it is not.
task<void> give_up(team&) { throw error(errc::group_broken, "just so"); }

/// How many run it at the same time is counted.
task<std::uint64_t> meet(team& mine) {
    const is_running here;
    const cpu_group peers = co_await mine.join();
    for (int i = 0; i < 20; ++i) co_await peers.barrier();
    co_return mine.size();
}

/// One more member for a group of tests.
std::unique_ptr<peer> joins(covey_test_call::group& all, peer_config config = {}) {
    config.threads = 1;
    config.join = {to_string(all[0].address())};
    return std::make_unique<peer>(std::move(config));
}

/// Changes the mesh beside a team, and is over before the test goes on, also when that fails.
class beside {
public:
    template <class F>
    explicit beside(F f) : m_thread(std::move(f)) {}
    beside(const beside&) = delete;
    beside& operator=(const beside&) = delete;
    ~beside() { join(); }
    void join() {
        if (m_thread.joinable()) m_thread.join();
    }

private:
    std::thread m_thread;
};

history run_counting(peer& leader, const team_options& options, std::uint64_t changes, std::uint64_t last_size) {
    steps.reset();
    return leader.run(timeout(run_team(options, fn<count_together>, changes, last_size), patience));
}

using sizes = std::vector<std::uint64_t>;

TEST_CASE("a team is on each peer once, and on no more than are wanted", "[place][team]") {
    covey_test_call::group peers(3);
    CHECK(run_counting(peers[0], {}, 0, 3).sizes == sizes{3});
    CHECK(run_counting(peers[1], {.least = 2, .most = 2}, 0, 2).sizes == sizes{2});
    CHECK(running.value() == 0);
}

TEST_CASE("a team goes on from what was committed when one dies, and when others come", "[place][team]") {
    covey_test_call::group peers(4);
    std::unique_ptr<peer> fifth, sixth;
    steps.reset();
    beside changes([&] {
        steps.reaches(20);
        peers[3].close();
        steps.reaches(steps.value() + 20);
        fifth = joins(peers);
        sixth = joins(peers);
    });
    const outcome ended = outcome_of(peers[0], [](peer& leader) -> task<void> {
        const history all = co_await timeout(run_team({.least = 2}, fn<count_together>, 2, 5), patience);
        // Those who come may be taken in one after the other.
        const sizes together{4, 3, 5}, in_turn{4, 3, 4, 5};
        CHECK((all.sizes == together || all.sizes == in_turn));
        CHECK(all.steps >= 43);
        static_cast<void>(leader);
    }(peers[0]));
    changes.join();
    INFO(ended.text);
    CHECK(ended.ended);
    fifth->close();
    sixth->close();
}

TEST_CASE("what a team has committed is there when the peer that has put it is gone", "[place][team]") {
    const bool leaves = GENERATE(false, true);
    covey_test_call::group peers(3);
    // Ranks are in the order of ids, and rank 0 puts. Another one leads.
    std::size_t first = 0;
    for (std::size_t i = 1; i < 3; ++i) first = peers.id(i) < peers.id(first) ? i : first;
    steps.reset();
    beside death([&] {
        steps.reaches(10);
        if (leaves) {
            peers[first].leave();
        } else {
            peers[first].close();
        }
    });
    const history all = peers[(first + 1) % 3].run(timeout(run_team({.most = 3}, fn<count_together>, 1, 2), patience));
    death.join();
    CHECK(all.sizes == sizes{3, 2});
    CHECK(all.steps >= 13);
}

TEST_CASE("a team of two goes on alone, whether the other one dies or leaves", "[place][team]") {
    const bool leaves = GENERATE(false, true);
    covey_test_call::group peers(2);
    steps.reset();
    beside end_of_one([&] {
        steps.reaches(10);
        if (leaves) {
            peers[1].leave();
        } else {
            peers[1].close();
        }
    });
    const history all = peers[0].run(timeout(run_team({}, fn<count_together>, 1, 1), patience));
    end_of_one.join();
    CHECK(all.sizes == sizes{2, 1});
}

TEST_CASE("a team waits for another peer in place of one that it has lost, if it is to", "[place][team]") {
    covey_test_call::group peers(3);
    std::unique_ptr<peer> other;
    steps.reset();
    beside changes([&] {
        steps.reaches(5);
        peers[2].close();
        other = joins(peers);
    });
    const history all = peers[0].run(timeout(run_team({.refill = patience}, fn<count_together>, 1, 3), patience));
    changes.join();
    CHECK(all.sizes == sizes{3, 3});
    other->close();
}

TEST_CASE("a team that has too few places says what is missing", "[place][team]") {
    peer_config config;
    config.gpus = 1;
    covey_test_call::group peers(2, config);
    const auto text_of = [&](const team_options& options, errc code) {
        const outcome o = outcome_of(peers[0], run_team(options, fn<meet>));
        CHECK(o.code == code);
        return o.text;
    };
    CHECK_THAT(text_of({.least = 3, .gpus = 1}, errc::no_such_resources),
               Catch::Contains("a team of 3 or more peers needs 1 gpu on each; 2 members have that much"));
    CHECK_THAT(text_of({.gpus = 2}, errc::no_such_resources), Catch::Contains("0 members have that much"));
    CHECK_THROWS_AS(run_team({.least = 3, .most = 2}, fn<meet>), error);
    CHECK_THROWS_AS(run_team({.least = 0}, fn<meet>), error);

    // Both have a GPU, but one of them is in use.
    const gang taken = peers[0].run(make_gang(1, {.gpus = 1}));
    CHECK_THAT(text_of({.least = 2, .patience = 50ms, .gpus = 1}, errc::timed_out),
               Catch::Contains("2 members have that much, and 1 of them free"));
    CHECK(peers[0].run(run_team({.gpus = 1}, fn<meet>)) == 1);
}

TEST_CASE("a team that has lost too many waits for others, and gives up in the end", "[place][team]") {
    covey_test_call::group peers(2);
    steps.reset();
    beside death([&] {
        steps.reaches(5);
        peers[1].close();
    });
    const outcome o = outcome_of(peers[0], run_team({.least = 2, .patience = 200ms}, fn<count_together>, 9, 9));
    death.join();
    // The mesh may take the dead one for a member so long.
    CHECK((o.code == errc::no_such_resources || o.code == errc::timed_out));
    CHECK_THAT(o.text, Catch::Contains("a team of 2 or more peers needs") && Catch::Contains("1 of them free"));
}

TEST_CASE("teams that want the same places come one after the other", "[place][team]") {
    covey_test_call::group peers(3);
    running.reset();
    std::vector<std::thread> leaders;
    std::vector<outcome> ended(3);
    for (std::size_t i = 0; i < 3; ++i) {
        leaders.emplace_back([&, i] { ended[i] = outcome_of(peers[i], timeout(run_team({.least = 2, .most = 2}, fn<meet>), patience)); });
    }
    for (std::thread& each : leaders) each.join();
    for (const outcome& each : ended) {
        INFO(each.text);
        CHECK(each.ended);
    }
    CHECK(running.most() == 2);
}

TEST_CASE("a team ends with its caller, and gives its places back", "[place][team]") {
    covey_test_call::group peers(3);
    running.reset();
    SECTION("who is asked to stop") {
        const outcome o = outcome_of(peers[0], [](peer& leader) -> task<void> {
            static_cast<void>(leader);
            const auto until_all_run = []() -> task<void> { co_await blocking([] { running.reaches(3); }); };
            static_cast<void>(co_await when_any(run_team({}, fn<wait_together>), until_all_run()));
        }(peers[0]));
        CHECK(o.ended);
    }
    SECTION("who dies") {
        beside death([&] {
            running.reaches(3);
            peers[0].close();
        });
        CHECK_FALSE(outcome_of(peers[0], run_team({}, fn<wait_together>)).ended);
        death.join();
    }
    CHECK(running.sinks_to(0));
    CHECK(peers[1].run(timeout(run_team({.least = 2, .most = 2}, fn<meet>), patience)) == 2);
}

TEST_CASE("what the function of a team throws at one place ends it", "[place][team]") {
    covey_test_call::group peers(3);
    const outcome o = outcome_of(peers[0], run_team({}, fn<fail_at_one>, peers.id(1).value));
    CHECK(o.type == "std::runtime_error");
    CHECK(o.message == "no more ink");
    CHECK(o.peer == peers.id(1));
    const outcome in_vain = outcome_of(peers[0], run_team({}, fn<give_up>));
    CHECK(in_vain.code == errc::group_broken);
    CHECK_THAT(in_vain.text, Catch::Contains("10 times without a commit") && Catch::Contains("just so"));
}

TEST_CASE("a team goes on without a peer whose GPU is lost", "[place][team]") {
    covey_test_call::group peers(3);
    CHECK(peers[0].run(timeout(run_team({}, fn<lose_gpu>, peers.id(1).value), patience)) == 2);
}

TEST_CASE("what a team gives may be larger than any message", "[place][team]") {
    peer_config small;
    small.links.body_bytes_max = 2 << 20;
    covey_test_call::group peers(1, small);
    small.gpus = 1;
    const std::unique_ptr<peer> other = joins(peers, small);
    peers[0].run(peers[0].wait_for_members(2, patience));
    constexpr std::size_t n = 1 << 20;  // 8 MiB of them
    const std::vector<double> got = peers[0].run(timeout(run_team({.gpus = 1}, fn<give_much>, n), patience));
    CHECK(got == std::vector<double>(n, 0.5));
    other->close();
}

task<int> reduce_and_save(team& mine, std::size_t failing_rank, std::uint64_t failing_epochs) {
    const cpu_group all = co_await mine.join();
    std::vector<int> total{10};
    co_await all.reduce(total, sum);
    co_await all.barrier();
    if (all.rank() == failing_rank && mine.epoch() <= failing_epochs) throw error(errc::unreachable, "the store is down");
    co_return total[0] + static_cast<int>(mine.epoch());
}

TEST_CASE("a team returns the result of rank 0, from an epoch that all ranks have finished", "[place][team]") {
    covey_test_call::group peers(3);
    const auto run = [&peers](std::size_t at, std::size_t rank, std::uint64_t epochs) {
        return peers[at].run(run_team({.least = 3}, fn<reduce_and_save>, rank, epochs));
    };
    for (std::size_t at = 0; at < 3; ++at) CHECK(run(at, 0, 0) == 31);
    for (std::size_t rank = 0; rank < 3; ++rank) CHECK(run(0, rank, 1) == 32);
    CHECK_THROWS_WITH(run(0, 1, 100), Catch::Contains("only some of its ranks") && Catch::Contains("the store is down"));
}

TEST_CASE("a commit counts once, and only in its epoch", "[place][team]") {
    using detail::team_answer;
    detail::team_record record(7, 1);
    CHECK(record.begin_epoch(std::vector<peer_id>(3), {}).number == 1);
    const auto commit = [&](std::uint64_t epoch, std::uint64_t number, std::uint64_t schema) {
        return record.commit({7, epoch, number, {schema, {}}});
    };
    CHECK(commit(1, 1, 10) == team_answer::stay);
    CHECK(commit(1, 2, 20) == team_answer::stay);
    CHECK(commit(1, 1, 10) == team_answer::stay);  // once more, and late
    record.ask_for_change(true);
    record.ask_for_change(false);  // who wanted to come has died
    CHECK(commit(1, 3, 25) == team_answer::stay);
    record.ask_for_change(true);
    CHECK(commit(1, 4, 30) == team_answer::change);
    CHECK(record.commits() == 4);
    const detail::team_epoch next = record.begin_epoch(std::vector<peer_id>(4), "others have come");
    CHECK(next.number == 2);
    CHECK(record.last(2).schema == 30);
    CHECK_THROWS_AS(record.last(1), error);
    CHECK(commit(1, 5, 40) == team_answer::refused);
    CHECK(commit(2, 1, 50) == team_answer::stay);
}

}  // namespace covey_test_teams
