// Teams that change, and ranks that hold up the others.
#include <train/support.hpp>

#include <covey/core/hash.hpp>
#include <covey/task/schedule.hpp>
#include <covey/train/detail/watchdog.hpp>

#include <array>
#include <atomic>
#include <future>

namespace covey_test_train_teams {

using namespace covey_test_train;
using namespace std::chrono_literals;
using Catch::Contains;
using covey_test_call::counter;

constexpr train::cursor_options data{.samples = 101, .batch = 4, .seed = 3};  // too small for a fifth rank to get a sample

/// Depends on every global batch and on their order.
struct history {
    std::uint64_t hash = 0;
    train::position position;
};

std::uint64_t hash_of(const train::batch& batch) {
    std::uint64_t sum = 0;
    for (const std::int64_t index : batch.indices) sum += covey::mix64(static_cast<std::uint64_t>(index) + 1);
    return sum;
}

struct signals {
    std::array<counter, 6> saves_by_size;
    std::atomic<bool> may_end{false};
    counter blocked, released;
};
signals& shared() {
    static signals all;
    return all;
}

task<history> consume(train::session& run) {
    history state;
    train::cursor cursor(data);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        state = co_await saved.get<history>("state");
        cursor.seek(state.position);
    }
    for (;;) {
        std::array<std::uint64_t, 2> sums{hash_of(cursor.next(run.rank(), run.size())), shared().may_end ? 1U : 0U};
        co_await run.all_reduce(sums, covey::sum);
        state = {covey::hash_combine(state.hash, sums[0]), cursor.where()};
        if (sums[1] != 0) co_return state;
        if (state.position.step % 7 != 0) continue;
        train::checkpoint checkpoint(state.position.step);
        checkpoint.put("state", state);
        co_await run.save(std::move(checkpoint));
        if (run.rank() == 0) shared().saves_by_size.at(run.size()).add();
    }
}

TEST_CASE("committed steps consume the same global batches while a team goes from 4 to 3 to 5 ranks", "[train]") {
    group peers(4);
    const temporary_directory folder;
    train::run_options options = on_ranks(3, folder.path());
    options.team.most = 5;
    auto running = std::async(std::launch::async, [&] { return peers[0].run(train::run(options, fn<consume>)); });
    CHECK(shared().saves_by_size[4].reaches(3));
    shared().saves_by_size[3].reset();
    peers[2].close();
    CHECK(shared().saves_by_size[3].reaches(3));
    covey::peer_config config;
    config.threads = 1;
    config.join = {to_string(peers[0].address())};
    const covey::peer fourth(config), fifth(config);
    CHECK(shared().saves_by_size[5].reaches(3));
    shared().may_end = true;

    const history result = running.get();
    train::cursor alone(data);
    std::uint64_t expected = 0;
    while (alone.where().step < result.position.step) expected = covey::hash_combine(expected, hash_of(alone.next(0, 1)));
    CHECK(result.hash == expected);
    CHECK(result.position.pass >= 1);
}

task<void> block_one_rank(train::session& run) {
    if (run.team().call().self() != run.team().call().caller()) {
        shared().blocked.add(static_cast<int>(run.rank()) + 1);
        static_cast<void>(shared().released.reaches(1));  // holds the peer's only worker
    }
    co_await run.barrier();
}

TEST_CASE("the watchdog names a rank that blocks its only worker", "[train][waits]") {
    group peers(2);
    train::run_options options = on_ranks(2);
    options.stall_timeout = 300ms;
    std::string message;
    try {
        peers[0].run(train::run(options, fn<block_one_rank>));
    } catch (const train::stalled& e) {
        message = e.what();
    }
    shared().released.add();
    REQUIRE(shared().blocked.reaches(1));
    const int rank = shared().blocked.value() - 1;
    CHECK_THAT(message, Contains("rank " + std::to_string(rank) + " (process ") && Contains("has not reached collective operation 1"));
    CHECK_THAT(message, !Contains("rank " + std::to_string(1 - rank)));
}

TEST_CASE("a stall is blamed on ranks that compute, then on storage, and then on all", "[train]") {
    const std::vector<covey::peer_id> members(3);
    const train::detail::rank_status waits{"a", "save", 5, false}, computes{"b", "", 4, false}, writes{"c", "flush", 5, true};
    const auto explain = [&members](const std::vector<std::optional<train::detail::rank_status>>& ranks) {
        return train::detail::explain_stall(ranks, members);
    };
    CHECK(explain({waits, computes, writes}) == "rank 1 (b) has not reached collective operation 5");
    CHECK(explain({waits, waits, writes}) == "rank 2 (c) waits for checkpoint storage");
    CHECK(explain({waits, waits}) == "rank 0 (a) waits in save; rank 1 (a) waits in save");
    CHECK_THAT(explain({waits, std::nullopt}), Catch::StartsWith("rank 1 (peer ") && Catch::EndsWith(") does not answer"));
}

task<std::size_t> end_unevenly(train::session& run, bool with_collective) {
    if (run.rank() == 0 && with_collective) co_await run.total(1);
    if (run.rank() == 0) co_await covey::schedule_after(200ms);
    co_return run.rank() + 10;
}

TEST_CASE("rank 0 may finish long after the others, but not with a collective that they skip", "[train]") {
    group peers(2);
    train::run_options options = on_ranks(2);
    CHECK_THAT(failure_of(peers[0], train::run(options, fn<end_unevenly>, true)), Contains("operation") || Contains("collectives"));
    options.stall_timeout = 10ms;
    for (const std::size_t leader : {0U, 1U}) CHECK(peers[leader].run(train::run(options, fn<end_unevenly>, false)) == 10);
}

}  // namespace covey_test_train_teams
