// Teams whose ranks commit shards, on peers of one process.
#include <call/support.hpp>

#include <covey/covey.hpp>
#include <covey/place/team.hpp>

#include <catch2/catch.hpp>

#include <malloc.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <string>
#include <thread>
#include <unordered_map>
#include <vector>

// NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters): a team outlives its function
namespace covey_test_shards {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;
using covey_test_call::counter;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using pieces = std::map<int, std::vector<int>>;

constexpr int key_count = 23;
counter commits;  // of rank 0

void expect(bool holds, const char* what) {
    if (!holds) throw std::logic_error(what);
}

/// Some values are empty, some share an object, and some have their own.
std::vector<int> value_of(int key, int step) { return std::vector<int>(static_cast<std::size_t>(key * key * 60), key * 1000 + step); }

pieces share_of(const team& mine, int step) {
    pieces share;
    for (int key = 0; key < key_count; ++key) {
        if (static_cast<std::size_t>(key) % mine.size() == mine.rank()) share[key] = value_of(key, step);
    }
    return share;
}

struct progress {
    int step = 0;
    std::vector<std::size_t> sizes;  ///< of the epochs that have committed
};

/// Steps until the team has had `last_size` ranks for three steps, after at least `changes` other epochs.
task<progress> advance(team& mine, std::size_t changes, std::size_t last_size) {
    progress now;
    pieces share = share_of(mine, 0);
    const bool has_state = co_await mine.restore(now);
    const std::map<int, std::size_t> owners = co_await mine.restore_shards(share);
    expect(owners.size() == (has_state ? key_count : 0), "every key has an owner");
    const cpu_group peers = co_await mine.join();
    expect(peers.rank() == mine.rank(), "the team and its group number the ranks alike");
    std::vector<std::size_t> seen(key_count);
    for (const auto& [key, value] : share) {
        expect(value == value_of(key, now.step), "a shard is of the restored step");
        seen[static_cast<std::size_t>(key)] = mine.rank() + 1;
    }
    co_await peers.all_reduce(seen, sum);
    for (const auto& [key, rank] : owners) expect(seen[static_cast<std::size_t>(key)] == rank + 1, "only its owner has a shard");
    expect(share.size() - key_count / mine.size() <= 1, "the shards are balanced");
    now.sizes.push_back(mine.size());
    for (int steps = 0; steps < 3 || now.sizes.size() <= changes || mine.size() != last_size; ++steps) {
        ++now.step;
        for (auto& [key, value] : share) value = value_of(key, now.step);
        task<void> committing = mine.commit_shards(share, now);
        for (auto& [key, value] : share) std::ranges::fill(value, -1);
        co_await std::move(committing);
        if (mine.rank() == 0) commits.add();
    }
    co_return now;
}

TEST_CASE("shards are restored as they were at the call, after a loss and after a join", "[place][team][shards]") {
    const bool leaves = GENERATE(false, true);
    covey_test_call::group peers(4);
    std::unique_ptr<peer> fifth;
    commits.reset();
    std::jthread changes([&] {
        commits.reaches(5);
        leaves ? peers[3].leave() : peers[3].close();
        commits.reaches(commits.value() + 5);
        peer_config config;
        config.threads = 1;
        config.join = {to_string(peers[0].address())};
        fifth = std::make_unique<peer>(std::move(config));
    });
    const progress end = peers[0].run(timeout(run_team({}, fn<advance>, 2, 4), patience));
    changes.join();
    fifth->close();
    CHECK(end.sizes == std::vector<std::size_t>{4, 3, 4});
}

std::atomic<int> steps_done{0};

task<int> step_until_joined(team& mine) {
    int step = 0;
    co_await mine.restore(step);
    while (mine.size() == 2) {
        if (mine.rank() == 0) ++steps_done;
        co_await mine.commit_shards(share_of(mine, 0), ++step);
        commits.add();
    }
    co_return step;
}

TEST_CASE("a peer that joins a team with shards costs no step", "[place][team][shards]") {
    covey_test_call::group peers(3);
    std::optional<gang> busy = peers[0].run(make_gang(1, {.cores = 1}));
    commits.reset();
    steps_done = 0;
    const std::jthread frees([&] {
        commits.reaches(10);
        busy.reset();
    });
    const int restored = peers[0].run(timeout(run_team({}, fn<step_until_joined>), patience));
    CHECK(restored == steps_done);
    CHECK(restored >= 5);
}

struct cell {
    int row = 0, column = 0;
    auto operator<=>(const cell&) const = default;
};

task<bool> use_other_forms(team& mine) {
    const int rank = static_cast<int>(mine.rank());
    std::unordered_map<std::string, object<std::string>> named{{"old", {}}};
    const std::vector<std::string> wanted{"0", "2", "0"};
    bool has = co_await mine.restore_shards(named, wanted);
    expect(!has && named.size() == 1, "without a commit, nothing changes");
    const cpu_group peers = co_await mine.join();

    std::vector<std::pair<std::string, object<std::string>>> listed;
    if (rank != 1) listed.emplace_back(std::to_string(rank), co_await put("from " + std::to_string(rank)));
    task<void> committing = mine.commit_shards(listed);
    listed.clear();
    co_await std::move(committing);
    has = co_await mine.restore_shards(named, wanted);
    const auto text = co_await named.at("2").get();
    expect(has && named.size() == 2 && *text == "from 2", "every rank gets the keys that it names, with live handles");
    int common = 7;
    has = co_await mine.restore(common);
    expect(!has && common == 7, "this commit has no common value");

    std::map<cell, double> cells{{{rank, 1}, rank}, {{rank, 2}, rank}};
    co_await mine.commit_shards(cells, rank + 10);
    co_await mine.restore(common);
    const auto owners = co_await mine.restore_shards(cells);
    expect(common == 10 && owners.at({2, 1}) == 2 && cells.at({rank, 2}) == rank, "balanced shards stay where they are");

    co_await mine.commit_shards(cells, 1);
    co_await mine.commit(peers, 2);
    co_await mine.restore(common);
    co_return common == 2;
}

TEST_CASE("shards may have any keys and values, and a rank may choose its keys", "[place][team][shards]") {
    covey_test_call::group peers(3);
    CHECK(peers[0].run(timeout(run_team({.least = 3}, fn<use_other_forms>), patience)));
}

enum class mistake : std::uint8_t { same_key, one_commit_less, other_type, unknown_key, no_shards };

task<void> make_mistake(team& mine, mistake which) {
    pieces share = share_of(mine, 0);
    if (which == mistake::same_key) share[0] = {};
    if (which == mistake::one_commit_less && mine.rank() == 1) co_return;
    co_await mine.commit_shards(share);
    std::map<int, std::string> texts;
    if (which == mistake::other_type) co_await mine.restore_shards(texts);
    if (which == mistake::unknown_key) co_await mine.restore_shards(share, {1, key_count});
    if (which != mistake::no_shards) co_return;
    const cpu_group peers = co_await mine.join();
    co_await mine.commit(peers, 1);
    co_await mine.restore_shards(share);
}

TEST_CASE("mistakes with shards end the team with their cause", "[place][team][shards]") {
    covey_test_call::group peers(2);
    const auto cause = [&peers](mistake which) {
        const outcome end = outcome_of(peers[0], timeout(run_team({.least = 2}, fn<make_mistake>, which), patience));
        CHECK((end.code == errc::bad_argument || end.thrown_code == errc::bad_argument));
        return end.text;
    };
    CHECK_THAT(cause(mistake::same_key), Contains("shard 0 of rank 1 has the same key as shard 0 of rank 0"));
    CHECK_THAT(cause(mistake::one_commit_less), Contains("rank 1 has returned without a commit"));
    CHECK_THAT(cause(mistake::other_type), Contains("other types"));
    CHECK_THAT(cause(mistake::unknown_key), Contains("lacks the key at position 1"));
    CHECK_THAT(cause(mistake::no_shards), Contains("has no shards"));
}

task<void> commit_and_wait(team& mine) {
    pieces share = share_of(mine, 0);
    const auto owners = co_await mine.restore_shards(share);
    if (!owners.empty()) co_return;
    co_await mine.commit_shards(share);
    co_await mine.flush();
    commits.add();
    co_await schedule_after(patience);
}

TEST_CASE("a shard that is lost with all its copies is an error", "[place][team][shards][waits]") {
    covey_test_call::group peers(2);
    commits.reset();
    const std::jthread death([&] {
        commits.reaches(2);
        peers[1].close();
    });
    const outcome end = outcome_of(peers[0], timeout(run_team({.patience = 100ms, .replicas = 0}, fn<commit_and_wait>), patience));
    CHECK(end.thrown_code == errc::object_lost);
    CHECK_THAT(end.text, Contains("lost with all its copies"));
}

/// Returns the least memory in use during the second thousand of the commits, and during the last.
task<std::pair<std::size_t, std::size_t>> commit_often(team& mine, int count) {
    const pieces share{{static_cast<int>(mine.rank()), std::vector<int>(2048)}};
    std::size_t early = SIZE_MAX, late = SIZE_MAX;
    for (int step = 0; step < count; ++step) {
        co_await mine.commit_shards(share, step);
        if (step % 100 != 0) continue;
        const struct mallinfo2 heap = mallinfo2();
        if (step >= 1000 && step < 2000) early = std::min(early, heap.uordblks + heap.hblkhd);
        if (step >= count - 1000) late = std::min(late, heap.uordblks + heap.hblkhd);
    }
    co_return std::pair(early, late);
}

TEST_CASE("memory stays bounded over 10,000 commits of shards", "[place][team][shards]") {
    if (COVEY_SANITIZED != 0) return;  // their allocators report nothing
    covey_test_call::group peers(3);
    const auto [early, late] = peers[0].run(run_team({.least = 3}, fn<commit_often>, 10'000));
    CAPTURE(early, late);
    // The commits between have 190 MiB of shards. The threads' bounded pools of frames fill slowly, by about 2 MiB.
    CHECK(late < early + (4 << 20));
}

}  // namespace covey_test_shards
// NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)
